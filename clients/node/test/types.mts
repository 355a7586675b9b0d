// Compiled but not run: the types accept correct use and refuse mistakes.
import { test } from "node:test";
import { startBroker, withBroker, type KafkaRecord } from "barnabas-testing";

test("types", async (t) => {
  const kafka = await startBroker(t, { topics: { orders: { partitions: 3, records: ["a", { key: "k" }] } } });
  const records: KafkaRecord[] = await kafka.waitForRecords("orders", 2, { timeoutMs: 100 });
  const hits: number = await withBroker({}, async ({ faults }) => (await faults.diskFull()).hits());
  await using shared = await startBroker({ brokers: 2, brokerConfig: { 1: { "broker.rack": "east" } } });
  await shared.use(t);
  await shared.produce("orders", [records[0].value, String(hits)]);

  // @ts-expect-error: no such option
  await startBroker({ topic: "orders" });
  // @ts-expect-error: a number is no value
  await kafka.produce("orders", 1);
});
