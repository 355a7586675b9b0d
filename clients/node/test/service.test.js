"use strict";

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { once } = require("node:events");
const { createServer, get } = require("node:http");
const { test } = require("node:test");
const { setTimeout: sleep } = require("node:timers/promises");
const { startBroker } = require("barnabas-testing");
const { connect } = require("../server.js");

const succeeds = (url) =>
  once(get(url, { agent: false }), "response").then(
    ([response]) => response.resume().statusCode === 200,
    () => false,
  );

test("a proxy forwards calls and injects faults", async (t) => {
  let handled = 0;
  const api = createServer((_, response) => response.end(String(++handled))).listen(0, "127.0.0.1");
  t.after(() => api.close());
  await once(api, "listening");
  const kafka = await startBroker(t);
  const url = `http://127.0.0.1:${api.address().port}/pay`;
  const [named, other] = [await kafka.proxy(url, { name: "api" }), await kafka.proxy(url)];
  assert.match(named, /^http:.*\/pay$/);

  const failed = await kafka.faults.failCall({ target: "api", times: 1 });
  assert.deepEqual(
    [await succeeds(other), await succeeds(named), await succeeds(named)],
    [true, false, true],
  );
  assert.deepEqual([await failed.hits(), handled], [1, 2]);

  await kafka.faults.dropCallResponse({ times: 1 });
  assert.deepEqual([await succeeds(named), handled], [false, 3]);

  const outage = await kafka.faults.failCalls(3_600_000);
  assert.deepEqual([await succeeds(named), await succeeds(named)], [false, false]);
  await outage.remove();

  const held = await kafka.faults.holdCalls(100);
  assert.deepEqual([await succeeds(named), await held.hits()], [true, 1]);
});

test("a service is started, killed and restarted", { timeout: 120_000 }, async (t) => {
  const kafka = await startBroker(t);
  const script = 'echo "$myGreeting from ${KAFKA_BOOTSTRAP_SERVERS:?} in $(pwd -P)"; exec sleep 600';
  const service = await kafka.service(["sh", "-c", script], { env: { myGreeting: "hello" }, cwd: __dirname });
  async function waitForStartups(count) {
    while ((await service.output()).split("hello from").length <= count) await sleep(20);
  }
  await waitForStartups(1);
  await service.kill();
  assert.equal(await service.isRunning(), false);
  await service.restart();
  await waitForStartups(2);
  assert.equal(await service.isRunning(), true);
  await service.stop();
  assert.equal(await service.isRunning(), false);
  assert.ok((await kafka.report()).includes(` in ${__dirname}`));
  await assert.rejects(kafka.service(["./no-such-service"]), /no-such-service/);
  await assert.rejects(kafka.service(["sh"], { environment: {} }), /environment/);
});

test("an observer is read only while exploring, and before the test's own hooks", async (t) => {
  let [readings, atHook] = [0, 0];
  async function read() {
    readings++;
    return new Map([["rows", new Set([1n])]]);
  }
  const plain = await startBroker(t);
  await plain.observe("rows", read);
  await plain.observe("file", "shop.db");
  await plain.settle();
  assert.equal(readings, 0);
  await assert.rejects(plain.observe("rows", []), /a function or the path/);

  await connect()("explore.start", { test: "observes" });
  t.after(() => connect()("explore.cancel"));
  await t.test("explored", async (t) => {
    const kafka = await startBroker(t);
    t.after(() => (atHook = readings));
    await kafka.observe("rows", read);
    assert.equal(readings, 1);
  });
  assert.ok(atHook > 1);
  assert.equal(readings, atHook);
});

test("an observer does not keep the process alive", () => {
  const script = `require("../server.js").connect()("explore.start", { test: "exits" })
    .then(() => require("../index.js").startBroker())
    .then((kafka) => kafka.observe("rows", () => [console.log("read")]))`;
  const options = { cwd: __dirname, timeout: 60_000, encoding: "utf8" };
  assert.equal(execFileSync(process.execPath, ["-e", script], options), "read\n");
});
