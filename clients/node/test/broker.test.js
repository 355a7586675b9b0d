"use strict";

const assert = require("node:assert/strict");
const { spawnSync } = require("node:child_process");
const { existsSync } = require("node:fs");
const { test } = require("node:test");
const { BarnabasError, startBroker, withBroker } = require("barnabas-testing");

function runScript(script, variables = {}) {
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined, ...variables };
  const prelude = 'const { startBroker } = require("barnabas-testing"), { test } = require("node:test");';
  const { stdout, stderr } = spawnSync(process.execPath, ["-e", prelude + script], { env, encoding: "utf8" });
  return stdout + stderr;
}

test("records keep every field", async (t) => {
  const binary = Buffer.from([0xff, 0]);
  const kafka = await startBroker(t, {
    topics: { a: { records: [binary, { value: "é", timestampMs: 1 }] } },
  });
  await kafka.createTopic("b", { partitions: 2, config: { "retention.ms": -1 } });
  await kafka.produce("b", null, { key: binary, headers: { camelCase: "" }, partition: 1, timestampMs: 5 });
  const headers = [["camelCase", Buffer.from("")]];
  assert.deepEqual(await kafka.records("b"), [
    { topic: "b", partition: 1, offset: 0, timestampMs: 5, key: binary, value: null, headers },
  ]);
  await kafka.deleteTopic("b");
  assert.deepEqual(await kafka.records("b", { missingOk: true }), []);
  await kafka.produce("a", ["x".repeat(500_000), binary]);
  assert.equal((await kafka.waitForRecords("a", 4))[2].value.length, 500_000);
  await kafka.reset();
  const values = (await kafka.records("a")).map((record) => record.value);
  assert.deepEqual(values, [binary, Buffer.from("é")]);
});

test("faults for the application and its input", async (t) => {
  const kafka = await startBroker(t, { topics: { a: 2 } });
  const { faults } = kafka;
  await faults.holdOutput(1500, { topic: "out" });
  await faults.refuseOutput({ times: 1 });
  await faults.refuseAlone("out", "in", { records: 2 });
  await faults.lateResponse(2500, { topic: "out" });
  await faults.takePartitions({ group: "other" });
  await faults.rebalanceMidBatch("out", { records: 3 });
  await faults.addGaps("gaps");
  await faults.addAborted("aborted");
  await faults.addTombstones("tombstones");
  await faults.addPoison("poison");
  await faults.addPartitions("a", 1);
  await kafka.produce("tombstones", "x");
  assert.equal((await kafka.records("tombstones"))[0].value, null);
  const report = await kafka.report();
  assert.match(report, /a-2[^]*hold_output seconds=1.5 topic=out[^]*count=3/);
  assert.match(report, /input=in[^]*late_response seconds=2.5 topic=out/);
  assert.equal(report.match(/hit\(s\)/g).length, 11);
  const consume = `consume tombstones --group g --from-beginning --exit-at-end -b ${kafka.bootstrapServers}`;
  spawnSync("barnabas", consume.split(" "));
  assert.deepEqual(await kafka.committedOffsets("g"), { tombstones: { 0: 2 } });
});

test("a wait blocks no other call, and outlasts an outage", async (t) => {
  const kafka = await startBroker(t);
  const waiting = kafka.waitForRecords("a", 1, { timeoutMs: 600_000 });
  await kafka.stop();
  await kafka.restart();
  await kafka.produce("a", "x");
  assert.equal((await waiting).length, 1);
});

test("errors have a type, and withBroker adds the report", async () => {
  let dataDir;
  const failing = withBroker({ topics: ["a"] }, (kafka) => {
    dataDir = kafka.nodes[0].dataDir;
    return kafka.waitUntilConsumed("g", { topics: ["a"], timeoutMs: 10 });
  });
  await assert.rejects(failing, {
    type: "TimeoutError",
    message: /after 0.01 s[^]*a-0: start 0/,
    stack: /a-0/,
  });
  assert.equal(existsSync(dataDir), false);
  await assert.rejects(startBroker({ topic: "a" }), BarnabasError);
});

test("an option is applied or refused", async (t) => {
  const kafka = await startBroker(t, Object.create({ topics: ["inherited"] }));
  assert.deepEqual(await kafka.records("inherited"), []);
  for (const [mistake, message] of [
    [() => startBroker(undefined, { strict: true }), /first must be a test/],
    [() => startBroker(t, 3), /options must be an object, not 3/],
    [() => startBroker(t, { topics: new Set(["a"]) }), /topics must be an object/],
    [() => startBroker(t, { config: new Map([["num.partitions", 2]]) }), /config cannot be Map/],
    [() => startBroker(t, { securty: "SSL" }), /unknown argument 'securty'/],
    [() => kafka.use(t, { strict: true }), /takes no options/],
    [() => kafka.createTopic("a", 3), /not 3/],
    [() => kafka.produce("a", "x", { headers: new Map([["h", "v"]]) }), /headers must be an object/],
    [() => kafka.waitForRecords("inherited", 0, 5000), /not 5000/],
    [() => kafka.waitForRecords("inherited", 0, { timeout: 5000 }), /use timeoutMs/],
    [() => kafka.faults.dropResponse("Produce", 1), /not 1/],
    [() => kafka.faults.dropResponse("Produce", { times: NaN }), /times cannot be NaN/],
    [() => kafka.faults.delay("Fetch", 1, { seconds: 2 }), /seconds is given twice/],
  ]) {
    await assert.rejects(mistake, { name: "BarnabasError", message });
  }
});

test("a Kafka version, metrics and changed settings", async (t) => {
  const kafka = await startBroker(t, { kafkaVersion: "3.6" });
  assert.match(await kafka.report(), /limited to Kafka 3.6/);
  await kafka.restartWith({ "num.partitions": 2 });
  await kafka.produce("a", ["x", "y"]);
  assert.equal(await kafka.metric("kafka_log_log_logendoffset", { topic: "a", partition: 0 }), 2);
  assert.equal(await kafka.metric("kafka_log_log_numlogsegments"), 2);
  assert.equal((await kafka.metrics()).kafka_server_replicamanager_partitioncount, 2);
});

test("replicas, log directories and the controller", async (t) => {
  const kafka = await startBroker(t, { brokers: 2, logDirs: 2, controllerConfig: { "num.partitions": 3 } });
  await kafka.createTopic("a", { replicationFactor: 1 });
  assert.equal((await kafka.report()).match(/a-.*ISR \[\d\]/g).length, 3);
  assert.equal(kafka.nodes[1].logDirs.filter(existsSync).length, 2);
  assert.match(await kafka.log(), /--- broker 2 ---[^]*--- controller/);
  assert.match(kafka.controllerAddress, /^127.0.0.1:/);
});

test("a test that times out gets the report", () => {
  const output = runScript(`startBroker({ topics: ["a"] }).then((kafka) =>
    test("hangs", { timeout: 1000 }, async (t) => {
      await kafka.use(t);
      await kafka.waitForRecords("a", 1, { timeoutMs: 3000 });
    }))`);
  assert.match(output, /a-0: start 0[^]*timed out/);
});

test("a shared broker recovers after each test", async (t) => {
  const kafka = await startBroker(t);
  await t.test("with a context", async (t) => {
    await kafka.use(t);
    await kafka.kill();
  });
  assert.equal(await kafka.use(() => kafka.pause().then(() => 7)), 7);
  assert.equal(await kafka.call("is_running"), true);
});

test("faults and outages of one node", async (t) => {
  const kafka = await startBroker(t, {
    brokers: 2,
    topics: ["a"],
    brokerConfig: { 2: { "broker.rack": "b" } },
  });
  const leader = await kafka.leader("a");
  const { faults } = leader;
  const rule = await faults.dropRequest("Produce", { clientId: "c", times: 1 });
  await faults.dropResponse("Produce");
  await faults.restart("EndTxn");
  await faults.error("Produce", "NOT_ENOUGH_REPLICAS");
  await faults.delay("Fetch", 1500);
  await faults.throttle("Fetch", 2500);
  await faults.diskFull();
  await faults.rebalance();
  await rule.remove();
  assert.equal(await rule.hits(), 0);
  const report = await kafka.report();
  assert.equal(report.match(/hit\(s\)/g).length, 8);
  assert.match(report, /seconds=1.5[^]*seconds=2.5[^]*client_id=c times=1: 0 hit\(s\), ended/);
  await faults.clear();
  await kafka.faults.advanceClock(1);
  await kafka.waitForCleanup();
  await leader.pause();
  await leader.resume();
  await leader.kill();
  assert.equal((await kafka.leader("a", 0)).nodeId, 3 - leader.nodeId);
  await kafka.recover();
  await kafka.waitUntilInSync();
  assert.match(await leader.log(), /INFO/);
});

test("a failed test gets the report, its hooks still have the broker, and an open broker delays no exit", () => {
  const output = runScript(`test("fails", async (t) => {
    await startBroker();
    const kafka = await startBroker(t, { topics: ["a"] });
    t.after(async () => console.log("running:", await kafka.call("is_running")));
    t.after(() => process.on("exit", () => console.log("left:", fs.existsSync(kafka.nodes[0].dataDir))));
    throw new Error("failed");
  })`);
  for (const text of [/a-0: start 0/, /running: true/, /left: false/]) assert.match(output, text);
});

test("a hook that throws leaves no outage and no broker behind", () => {
  const output = runScript(`let kafka;
  test("fails", async (t) => {
    kafka = await startBroker(t);
    await kafka.use(t);
    t.after(async () => {
      console.log("running:", await kafka.call("is_running"));
      throw new Error("failed");
    });
    await kafka.kill();
  });
  process.on("exit", () => console.log("left:", fs.existsSync(kafka.nodes[0].dataDir)));`);
  for (const text of [/running: true/, /left: false/]) assert.match(output, text);
});

test("a missing or broken program is explained", () => {
  assert.match(runScript("startBroker()", { BARNABAS_BIN: "no-such" }), /cannot run no-such.*pipx install/);
  assert.match(runScript("startBroker()", { BARNABAS_BIN: "sh" }), /has exited \(\d+\): sh:/);
});
