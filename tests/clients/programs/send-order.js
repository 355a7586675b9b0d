// Sends one order to an empty topic. Its offset tells how often it was stored.
const { Kafka, logLevel } = require("kafkajs");

async function main() {
  const kafka = new Kafka({ brokers: [process.env.KAFKA_BOOTSTRAP_SERVERS], logLevel: logLevel.NOTHING });
  const producer = kafka.producer({ idempotent: process.env.IDEMPOTENT === "true" });
  await producer.connect().catch(() => producer.connect()); // KafkaJS does not retry a lost InitProducerId
  const [{ baseOffset }] = await producer.send({ topic: "orders", messages: [{ value: "one" }] });
  await producer.disconnect();
  if (baseOffset !== "0") throw new Error(`stored ${Number(baseOffset) + 1} times`);
}

main();
