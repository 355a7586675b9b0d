// Compiled but not run: the types accept correct use and refuse mistakes.
import { test } from "node:test";
import { startBroker, withBroker, type Filter, type KafkaRecord } from "barnabas-testing";

test("types", async (t) => {
  const kafka = await startBroker(t, { topics: { orders: { partitions: 3, records: ["a", { key: "k" }] } } });
  const records: KafkaRecord[] = await kafka.waitForRecords("orders", 2, { timeoutMs: 100 });
  const hits: number = await withBroker({}, async ({ faults }) => (await faults.diskFull()).hits());
  await using shared = await startBroker({ brokers: 2, brokerConfig: { 1: { "broker.rack": "east" } } });
  await shared.use(t);
  await shared.produce("orders", [records[0].value, String(hits)]);
  const env = { DATABASE_URL: await kafka.proxy("localhost:5432", { name: "db" }) };
  await (await kafka.service(["node", "billing.js"], { env })).restart();
  await kafka.faults.failCalls(100, { target: "db" });

  // The forms of 0.7.0, which the generated methods must keep.
  const filter: Filter = {
    topic: "a",
    clientId: "b",
    group: "c",
    after: 1,
    times: 1,
    probability: 1,
    seed: 1,
  };
  await kafka.faults.error("Produce", 19, filter);
  await kafka.faults.holdOutput(100, filter);
  await kafka.faults.rebalance();
  await kafka.faults.rebalance("billing", { times: 2 });
  await kafka.faults.refuseAlone("invoices", "orders", { records: 2 });
  await kafka.faults.rebalanceMidBatch("orders", { records: 2, group: "billing" });
  await kafka.faults.addPartitions("orders");
  await kafka.faults.addPartitions("orders", 3);

  await kafka.observe("orders", async () => [{ id: 1 }]);
  await kafka.observe("shop", "shop.db");
  await kafka.settle();

  // @ts-expect-error: an observer returns rows
  await kafka.observe("orders", () => {});
  // @ts-expect-error: a call has no topic
  await kafka.faults.failCall({ topic: "orders" });
  // @ts-expect-error: no such option
  await startBroker({ topic: "orders" });
  // @ts-expect-error: a number is no value
  await kafka.produce("orders", 1);
});
