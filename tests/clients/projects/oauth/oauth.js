// KafkaJS logs in with the settings as they are, and with a token that the test chooses.
const assert = require("node:assert/strict");
const { test } = require("node:test");
const { startBroker } = require("barnabas-testing");
const { Kafka } = require("kafkajs");

async function topics(config) {
  const admin = new Kafka({ ...config, logLevel: 0, retry: { retries: 0 } }).admin();
  try {
    await admin.connect();
    return await admin.listTopics();
  } finally {
    await admin.disconnect();
  }
}

test("OAuth", async (t) => {
  const kafka = await startBroker(t, { oauth: true, topics: ["orders"] });
  const withToken = (value) => ({
    ...kafka.kafkajsConfig,
    sasl: { mechanism: "oauthbearer", oauthBearerProvider: async () => ({ value }) },
  });
  assert.deepEqual(await topics((await kafka.login("alice")).kafkajsConfig), ["orders"]);
  assert.match(await kafka.report(), /'kafkajs' as User:alice/);
  await kafka.oauth.setTokenLifetime(60_000);
  await kafka.oauth.stop();
  await assert.rejects(topics(kafka.kafkajsConfig));
  assert.deepEqual(await topics(withToken(await kafka.oauth.token("bob"))), ["orders"]);
  await assert.rejects(topics(withToken(await kafka.oauth.token("bob", 0))));
  await kafka.oauth.start();
  assert.deepEqual(await topics(kafka.kafkajsConfig), ["orders"]);
});
