const { withBroker } = require("barnabas-testing");
const { Kafka, logLevel } = require("kafkajs");

test(
  "a lost response does not duplicate the order",
  () =>
    withBroker({ topics: ["orders"] }, async (kafka) => {
      await kafka.faults.dropResponse("Produce", { times: 1 });

      const client = new Kafka({ ...kafka.kafkajsConfig, logLevel: logLevel.NOTHING });
      const producer = client.producer({ idempotent: true });
      await producer.connect();
      await producer
        .send({ topic: "orders", messages: [{ value: "one" }] })
        .finally(() => producer.disconnect());

      const records = await kafka.records("orders");
      expect(records.map((record) => String(record.value))).toStrictEqual(["one"]);
    }),
  60_000,
);
