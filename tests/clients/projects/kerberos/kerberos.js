// KafkaJS has no GSSAPI, so the bundle's own command is the client.
const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { writeFileSync } = require("node:fs");
const { test } = require("node:test");
const { startBroker } = require("barnabas-testing");

test("Kerberos", async (t) => {
  const kafka = await startBroker(t, { kerberos: true, topics: ["orders"] });
  assert.equal(process.env.KRB5_CONFIG, kafka.kerberos.krb5Conf);
  const alice = await kafka.login("alice");
  assert.equal(alice.kerberos.principal, "alice@BARNABAS.TEST");
  const file = `${alice.kerberos.keytab}.properties`;
  writeFileSync(file, Object.entries(alice.librdkafkaConfig).map((entry) => `${entry.join("=")}\n`).join(""));
  const options = ["-b", kafka.bootstrapServers, "--command-config", file];
  execFileSync("npx", ["--no", "--", "barnabas", "produce", "orders", ...options], { input: "one\n" });
  assert.equal((await kafka.records("orders")).length, 1);
});

test("the variables last until the last broker closes", async () => {
  process.env.KRB5_CONFIG = "mine";
  const before = { ...process.env };
  const [first, second] = [await startBroker({ kerberos: true }), await startBroker({ kerberos: true })];
  await Promise.all([first.close(), first.close()]);
  assert.equal(process.env.KRB5CCNAME, second.kerberos.environment.KRB5CCNAME);
  await second.close();
  assert.deepEqual({ ...process.env }, before);
});
