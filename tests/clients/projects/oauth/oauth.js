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

test("a client keeps its token through an outage", async (t) => {
  const kafka = await startBroker(t, { oauth: true, topics: ["orders"] });
  const producer = new Kafka({ ...kafka.kafkajsConfig, logLevel: 0 }).producer();
  try {
    await producer.connect();
    await kafka.oauth.stop();
    await kafka.restart();
    await producer.send({ topic: "orders", messages: [{ value: "milk" }] });
  } finally {
    await producer.disconnect();
  }
  assert.equal((await kafka.records("orders")).length, 1);
  await assert.rejects(topics(kafka.kafkajsConfig)); // a new client has no token
});

test("a token is renewed before its end, and used until then if that fails", async (t) => {
  const kafka = await startBroker(t, { oauth: true });
  let seconds = 0;
  t.mock.method(process, "uptime", () => seconds);
  const { oauthBearerProvider } = kafka.kafkajsConfig.sasl;
  const tokenAt = async (time) => ((seconds = time), (await oauthBearerProvider()).value);
  const [first, concurrent] = await Promise.all([tokenAt(0), tokenAt(0)]);
  assert.deepEqual([concurrent, await tokenAt(2800)], [first, first]);
  await kafka.oauth.stop();
  assert.equal(await tokenAt(3500), first);
  await assert.rejects(tokenAt(3600));
  await kafka.oauth.start();
  await kafka.oauth.setTokenLifetime(20_000);
  const brief = await tokenAt(3600);
  assert.notEqual(brief, first);
  assert.notEqual(await tokenAt(3610), brief); // when KafkaJS logs in again
});
