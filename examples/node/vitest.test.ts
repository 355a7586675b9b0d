import { startBroker } from "barnabas-testing";
import { Kafka, logLevel } from "kafkajs";
import { expect, test } from "vitest";

test("a lost response does not duplicate the order", { timeout: 60_000 }, async (t) => {
  const kafka = await startBroker(t, { topics: ["orders"], security: "SASL_SSL" });
  await kafka.faults.dropResponse("Produce", { times: 1 });

  const producer = new Kafka({ ...kafka.kafkajsConfig, logLevel: logLevel.NOTHING }).producer({
    idempotent: true,
  });
  await producer.connect();
  t.onTestFinished(() => producer.disconnect());
  await producer.send({ topic: "orders", messages: [{ value: "one" }] });

  const records = await kafka.records("orders");
  expect(records.map((record) => String(record.value))).toEqual(["one"]);
});
