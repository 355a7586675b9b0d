// Test brokers for Node.js. index.d.ts documents the API; here it is translated for the test server.
"use strict";

const { isUtf8 } = require("node:buffer");
const { readFileSync } = require("node:fs");
const { resolve } = require("node:path");
const { inspect } = require("node:util");
const { beforeJestTimeout } = require("./jest.js");
const { BarnabasError, connect } = require("./server.js");
const { withTokens } = require("./tokens.js");

/** @import * as api from "barnabas-testing" */
/** @import { Call } from "./server.js" */

/** @param {unknown} value */
const kindOf = (value) => Object.prototype.toString.call(value).slice(8, -1);

/** @param {string} message @returns {never} */
function refuse(message) {
  throw new BarnabasError(message, "TypeError");
}

/**
 * Returns a copy with the inherited properties too. Spreading a number or a Map would give no options.
 * @template {object} Options @param {Options | undefined} given @returns {Options}
 */
function object(given, name = "options") {
  if (kindOf(given ?? {}) !== "Object") refuse(`${name} must be an object, not ${inspect(given)}`);
  const copy = /** @type {Options} */ ({});
  for (const key in given) copy[key] = given[key];
  return copy;
}

/** Refuses what JSON would turn into null or {}, or leave out. @param {string} name @param {any} value */
function checkJson(name, value) {
  const kind = kindOf(value);
  if (kind === "Object" || kind === "Array") {
    for (const [key, entry] of Object.entries(value)) checkJson(`${name}.${key}`, entry);
  } else if (
    kind === "Number"
      ? !Number.isFinite(value)
      : !["String", "Boolean", "Null", "Undefined"].includes(kind) && !value.toJSON
  ) {
    refuse(`${name} cannot be ${inspect(value)}`);
  }
}

/**
 * Renames options to the server's snake_case and seconds. Nested keys are the user's, such as config names.
 * @param {object | undefined} options @param {object} positional the other arguments of the call
 */
function toParams(options, positional = {}) {
  const named = Object.entries(object(options)).filter(([, value]) => value !== undefined);
  for (const [name] of named) {
    if (name === "timeout") refuse("timeout is not an option; use timeoutMs");
    if (/** @type {any} */ (positional)[name] !== undefined) refuse(`${name} is given twice`);
  }
  return Object.fromEntries(
    [...Object.entries(positional), ...named]
      .filter(([, value]) => value !== undefined)
      .map(([name, value]) => {
        checkJson(name, value);
        return name === "timeoutMs"
          ? ["timeout", value / 1000]
          : [name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`), value];
      }),
  );
}

/** @param {api.Data | undefined} data */
const encode = (data) =>
  ArrayBuffer.isView(data) ? { $base64: Buffer.from(data).toString("base64") } : data;

/** @param {{ $base64: string } | null} data */
const decode = (data) => data && Buffer.from(data.$base64, "base64");

/** @param {api.ProduceOptions & { value?: api.Data }} record */
function recordParams(record) {
  const { key, value, headers, ...rest } = object(record);
  const pairs = Array.isArray(headers) ? headers : Object.entries(object(headers, "headers"));
  const encoded = pairs.map(([name, data]) => [name, encode(data)]);
  return toParams({ ...rest, key: encode(key), value: encode(value), headers: encoded });
}

/** @param {number | api.TopicOptions} topic */
function topicParams(topic) {
  if (typeof topic !== "object") return topic;
  const records = topic.records?.map((one) =>
    recordParams(typeof one === "object" && one !== null && !ArrayBuffer.isView(one) ? one : { value: one }),
  );
  return toParams({ ...object(topic, "a topic"), records });
}

/** @param {any} record @returns {api.KafkaRecord} */
const toRecord = (record) => ({
  topic: record.topic,
  partition: record.partition,
  offset: record.offset,
  timestampMs: record.timestamp_ms,
  key: decode(record.key),
  value: decode(record.value),
  headers: record.headers.map((/** @type {any} */ [name, data]) => [name, decode(data)]),
});

/** @param {string[]} warnings */
function warn(warnings) {
  for (const warning of warnings) process.emitWarning(warning, "BarnabasWarning");
}

/** @param {Call} call @param {object} handles @returns {Call} */
const bind = (call, handles) => (method, params) => call(method, { ...handles, ...params });

/**
 * Returns what a broker and a node have in common.
 * @param {Call} callBroker @param {{ node_id?: number }} node @returns {api.Controls}
 */
function controls(callBroker, node) {
  const call = bind(callBroker, node);

  /** @param {string} action @param {object} positional @param {object} [filter] @returns {Promise<api.Rule>} */
  async function addRule(action, positional, filter) {
    const callRule = bind(callBroker, await call(`faults.${action}`, toParams(filter, positional)));
    return { hits: () => callRule("rule.hits"), remove: () => callRule("rule.remove") };
  }

  return {
    call,
    kill: () => call("kill"),
    stop: () => call("stop"),
    restart: () => call("restart"),
    async restartWith(config) {
      warn((await call("restart", toParams({ config: object(config, "config") }))).warnings);
    },
    pause: () => call("pause"),
    resume: () => call("resume"),
    log: () => call("log"),
    metrics: () => call("metrics"),
    metric: async (name, labels) => call("metric", toParams({ name, labels })),
    faults: {
      // Generated by `python -m tools.generate.fault_wrappers`. Edit testing/kinds.py instead.

      holdOutput: (ms, options) => addRule("hold_output", { seconds: ms / 1000 }, options),
      refuseOutput: (options) => addRule("refuse_output", {}, options),
      takePartitions: (options) => addRule("take_partitions", {}, options),
      redeliver: (topic, options) => addRule("redeliver", { topic }, options),
      rebalanceMidBatch: (topic, options) => addRule("rebalance_mid_batch", { topic }, options),
      refuseAlone: (topic, input, options) => addRule("refuse_alone", { topic, input }, options),
      lateResponse: (ms, options) => addRule("late_response", { seconds: ms / 1000 }, options),
      dropRequest: (api, options) => addRule("drop_request", { api }, options),
      dropResponse: (api, options) => addRule("drop_response", { api }, options),
      restart: (api, options) => addRule("restart", { api }, options),
      error: (api, error, options) => addRule("error", { api, error }, options),
      rebalance: (group, options) => addRule("rebalance", { group }, options),
      addAborted: (topic, options) => addRule("add_aborted", { topic }, options),
      addTombstones: (topic, options) => addRule("add_tombstones", { topic }, options),
      addPoison: (topic, options) => addRule("add_poison", { topic }, options),
      addGaps: (topic, options) => addRule("add_gaps", { topic }, options),
      addPartitions: (topic, count) => addRule("add_partitions", { topic, count }),
      delay: (api, ms, options) => addRule("delay", { api, seconds: ms / 1000 }, options),
      throttle: (api, ms, options) => addRule("throttle", { api, seconds: ms / 1000 }, options),
      diskFull: (options) => addRule("disk_full", {}, options),
      holdCalls: (ms, options) => addRule("hold_calls", { seconds: ms / 1000 }, options),
      failCall: (options) => addRule("fail_call", {}, options),
      failCalls: (ms, options) => addRule("fail_calls", { seconds: ms / 1000 }, options),
      dropCallResponse: (options) => addRule("drop_call_response", {}, options),

      // End of the generated code.

      advanceClock: (ms) => call("faults.advance_clock", { seconds: ms / 1000 }),
      clear: () => call("faults.clear"),
    },
  };
}

/**
 * @param {Call} callBroker @param {string[]} command @param {api.ServiceOptions} [options]
 * @returns {Promise<api.Service>}
 */
async function startService(callBroker, command, options) {
  const { cwd = ".", ...rest } = object(options);
  if (typeof cwd !== "string") refuse(`cwd must be a string, not ${inspect(cwd)}`);
  const call = bind(callBroker, await callBroker("service", toParams(rest, { command, cwd: resolve(cwd) })));
  return {
    output: () => call("service.output"),
    isRunning: () => call("service.is_running"),
    stop: () => call("service.stop"),
    kill: () => call("service.kill"),
    restart: () => call("service.restart"),
  };
}

/** Keeps what JSON would refuse or turn into {}. @param {string} _key @param {any} value */
function observedJson(_key, value) {
  switch (kindOf(value)) {
    case "BigInt":
      return Number.isSafeInteger(Number(value)) ? Number(value) : String(value);
    case "Map":
      return Object.fromEntries(value);
    case "Set":
      return [...value];
    case "Promise":
      return refuse("an observer's result contains a promise; await it");
  }
  if (value?.type !== "Buffer" || !Array.isArray(value.data)) return value;
  const bytes = Buffer.from(value.data);
  return bytes.toString(isUtf8(bytes) ? "utf8" : "hex");
}

/** Returns when the observer is replaced or its broker closes. @param {Call} call @param {Function} read */
async function serveReadings(call, read) {
  let reading = {};
  while (await call("observer.next", reading).catch(() => false)) {
    try {
      reading = { value: JSON.parse(JSON.stringify((await read()) ?? null, observedJson)) };
    } catch (error) {
      reading = { error: String(error) };
    }
  }
}

/** @param {Call} callBroker @param {string} name @param {string | Function} source */
async function observe(callBroker, name, source) {
  if (typeof source === "string") return callBroker("observe", { name, source: resolve(source) });
  if (typeof source !== "function") {
    refuse(`source must be a function or the path of a SQLite file, not ${inspect(source)}`);
  }
  const opened = await callBroker("observer.open", { name });
  if (!opened) return;
  void serveReadings(bind(callBroker, opened), source);
  await callBroker("observer.start", opened);
}

/** @param {Call} call @returns {Promise<api.IdentityProvider>} */
const identityProvider = async (call) => ({
  tokenUrl: await call("oauth.token_url"),
  jwksUrl: await call("oauth.jwks_url"),
  issuer: await call("oauth.issuer"),
  audience: await call("oauth.audience"),
  token: async (user, lifetimeMs) =>
    call(
      "oauth.token",
      toParams({ user, lifetime: lifetimeMs === undefined ? undefined : lifetimeMs / 1000 }),
    ),
  setTokenLifetime: async (ms) => call("oauth.set_token_lifetime", toParams({ lifetime: ms / 1000 })),
  stop: () => call("oauth.stop"),
  start: () => call("oauth.start"),
});

const kerberosUse = { brokers: 0, before: /** @type {[string, string | undefined][]} */ ([]) };

/**
 * Sets the realm's variables. Returns a function that restores them once no broker of the realm is open.
 * @param {Record<string, string>} variables
 */
function useKerberos(variables) {
  if (kerberosUse.brokers++ === 0) {
    kerberosUse.before = Object.keys(variables).map((name) => [name, process.env[name]]);
  }
  Object.assign(process.env, variables);
  return () => {
    if (--kerberosUse.brokers > 0) return;
    for (const [name, value] of kerberosUse.before) {
      if (value === undefined) delete process.env[name];
      else process.env[name] = value;
    }
  };
}

/** @param {{confluent_config: Record<string, string>, kerberos?: any}} login @returns {api.ClientSettings} */
function clientSettings({ confluent_config: config, kerberos }) {
  const { "ssl.ca.location": ca, "sasl.username": username, "sasl.password": password } = config;
  const mechanism = /** @type {"plain" | "oauthbearer"} */ (config["sasl.mechanism"]?.toLowerCase());
  const { "ssl.certificate.location": cert, "ssl.key.location": key } = config;
  const identity = cert ? { cert: readFileSync(cert, "utf8"), key: readFileSync(key, "utf8") } : {};
  /** @type {any} */
  const kafkajsConfig = {
    brokers: config["bootstrap.servers"].split(","),
    ...(ca && { ssl: { ca: [readFileSync(ca, "utf8")], ...identity } }),
    ...(mechanism && { sasl: { mechanism, username, password } }),
  };
  return {
    librdkafkaConfig: config,
    ...(kerberos && {
      kerberos: {
        principal: kerberos.principal,
        keytab: kerberos.keytab,
        krb5Conf: kerberos.krb5_conf,
        environment: kerberos.environment,
      },
    }),
    kafkajsConfig: mechanism === "oauthbearer" ? withTokens(kafkajsConfig, config) : kafkajsConfig,
  };
}

/** @param {api.Broker} broker */
const reportOf = async (broker) => `Barnabas report:\n${await broker.report().catch(String)}`;

/** @param {any} error @param {string} report */
function addReport(error, report) {
  if (typeof error?.message !== "string") return;
  const { message, stack } = error;
  const extended = `${message}\n\n${report}\n`;
  // Some reporters print the message, and others the stack. Reflect.set tolerates read-only errors.
  Reflect.set(error, "message", extended);
  if (typeof stack === "string") {
    const hasMessage = message && stack.includes(message);
    Reflect.set(error, "stack", hasMessage ? stack.replace(message, () => extended) : `${stack}\n${report}`);
  }
}

/**
 * When a test ends, attaches the report if it failed, and then calls `end`.
 * @param {any} test @param {api.Broker} broker @param {() => Promise<void>} end
 */
function afterTest(test, broker, end) {
  if (test.onTestFinished) {
    test.onTestFinished(async () => {
      const error = test.task.result?.errors?.at(-1);
      if (error) addReport(error, await reportOf(broker));
      await end();
    });
    return;
  }
  test.after(async () => {
    if (test.error) test.diagnostic(await reportOf(broker));
    await end();
  });
}

/**
 * node:test runs hooks in the order of their registration, and the test's clients must close first.
 * @param {any} test @param {api.Broker} broker
 */
async function closeLast(test, broker) {
  test.after(broker.close);
  // That hook is skipped if an earlier one throws. The signal follows all hooks.
  test.signal.addEventListener("abort", () => broker.close().catch(() => {}));
  await broker.settle();
}

/** @param {any} value */
const isTestContext = (value) => typeof (value?.onTestFinished ?? value?.after) === "function";

/** @param {api.BrokerOptions} options @param {any} [test] @returns {Promise<api.Broker>} */
async function start(options, test) {
  const { topics, seed, ...rest } = object(options);
  const declared =
    typeof topics !== "object" || Array.isArray(topics)
      ? topics
      : Object.fromEntries(
          Object.entries(object(topics, "topics")).map(([name, topic]) => [name, topicParams(topic)]),
        );
  const callServer = connect();
  const started = await callServer(
    "start",
    toParams({ ...rest, topics: declared, seed: seed && resolve(seed) }),
  );
  warn(started.warnings);
  const endKerberos = started.kerberos && useKerberos(started.kerberos.environment);
  const call = bind(callServer, { broker: started.broker });

  /** @type {api.BrokerNode[]} */
  const nodes = started.brokers.map((/** @type {any} */ { node_id, port, data_dir, log_dirs }) => ({
    ...controls(call, { node_id }),
    nodeId: node_id,
    port,
    dataDir: data_dir,
    logDirs: log_dirs,
  }));
  /** @type {Promise<void> | undefined} */
  let closing;

  /** @type {api.Broker} */
  const broker = {
    ...controls(call, {}),
    ...clientSettings(started),
    bootstrapServers: started.bootstrap_servers,
    containerBootstrapServers: started.container_bootstrap_servers,
    consoleUrl: started.console_url,
    controllerAddress: started.controller_address,
    schemaRegistryUrl: started.schema_registry_url,
    oauth: rest.oauth ? await identityProvider(call) : undefined,
    nodes,
    login: async (user) => clientSettings(await call("login", { user })),
    createTopic: async (name, options) => call("create_topic", toParams(options, { name })),
    deleteTopic: (name) => call("delete_topic", { name }),
    produce: async (topic, values, options = {}) =>
      call("produce", { topic, values: [values].flat().map(encode), ...recordParams(options) }),
    records: async (topic, options) => (await call("records", toParams(options, { topic }))).map(toRecord),
    waitForRecords: async (topic, count, options) =>
      (await call("wait_for_records", toParams(options, { topic, count }))).map(toRecord),
    waitUntilReading: async (group, options) => call("wait_until_reading", toParams(options, { group })),
    waitUntilConsumed: async (group, options) => call("wait_until_consumed", toParams(options, { group })),
    committedOffsets: (group) => call("committed_offsets", { group }),
    waitForCleanup: async (options) => call("wait_for_cleanup", toParams(options)),
    waitUntilInSync: async (options) => call("wait_until_in_sync", toParams(options)),
    async leader(topic, partition) {
      const leader = await call("leader", { topic, partition });
      return nodes[leader.node_id - nodes[0].nodeId];
    },
    proxy: async (address, options) => call("proxy", toParams(options, { address })),
    service: (command, options) => startService(call, command, options),
    async observe(name, source) {
      await observe(call, name, source);
      test?.onTestFinished?.(broker.settle); // Vitest runs the latest hook first
    },
    settle: () => closing ?? call("settle"),
    reset: () => call("reset"),
    recover: () => call("recover"),
    report: () => call("report"),
    async use(/** @type {any} */ test, /** @type {any} */ options = undefined) {
      // As a hook of Vitest, it also gets the suite.
      if (options && !options.tasks)
        refuse("use takes no options: a shared broker keeps those of startBroker");
      await call("clear_report");
      if (isTestContext(test)) return afterTest(test, broker, broker.recover);
      return run(broker, test, broker.recover);
    },
    close: () => (closing ??= call("close").finally(endKerberos)),
    [Symbol.asyncDispose]: () => broker.close(),
  };
  return broker;
}

/**
 * @template Result
 * @param {api.Broker} broker
 * @param {(broker: api.Broker) => Result | Promise<Result>} body
 * @param {() => Promise<void>} end
 */
async function run(broker, body, end) {
  const cancel = beforeJestTimeout(async (name) => {
    process.stderr.write(`${name} is about to time out. ${await reportOf(broker)}\n`);
  });
  try {
    return await body(broker);
  } catch (error) {
    addReport(error, await reportOf(broker));
    throw error;
  } finally {
    cancel();
    await end();
  }
}

/** @type {typeof api.startBroker} */
const startBroker = async (/** @type {any} */ first = {}, /** @type {any} */ options = undefined) => {
  if (!isTestContext(first)) {
    if (options !== undefined) refuse("with two arguments, the first must be a test of node:test or Vitest");
    return start(first);
  }
  const broker = await start(options, first);
  afterTest(first, broker, first.onTestFinished ? broker.close : () => closeLast(first, broker));
  return broker;
};

/** @type {typeof api.withBroker} */
const withBroker = async (options, body) => {
  const broker = await start(options);
  return run(broker, body, broker.close);
};

module.exports = { BarnabasError, startBroker, withBroker };
