// Produces with the settings of mutualTls, and then without their certificate.
const assert = require("node:assert/strict");
const { test } = require("node:test");
const { startBroker } = require("barnabas-testing");
const { Kafka, logLevel } = require("kafkajs");

test("mutual TLS", async (t) => {
  const kafka = await startBroker(t, { mutualTls: true, topics: ["orders"] });
  const config = { ...kafka.kafkajsConfig, logLevel: logLevel.NOTHING };
  const producer = new Kafka(config).producer();
  await producer.connect();
  await producer.send({ topic: "orders", messages: [{ value: "one" }] });
  await producer.disconnect();
  assert.equal((await kafka.records("orders")).length, 1);
  const anonymous = new Kafka({ ...config, ssl: { ca: config.ssl.ca }, retry: { retries: 0 } });
  await assert.rejects(anonymous.admin().connect(), /certificate required|Closed connection|ECONNRESET|EPIPE/);
});
