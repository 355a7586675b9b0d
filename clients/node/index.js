// Test brokers for Node.js. index.d.ts documents the API; here it is translated for the test server.
"use strict";

const { readFileSync } = require("node:fs");
const { resolve } = require("node:path");
const { BarnabasError, connect } = require("./server.js");

/** @import * as api from "barnabas-testing" */
/** @import { Call } from "./server.js" */

/**
 * Renames options to the server's snake_case and seconds. Nested keys are the user's, such as config names.
 * @param {object} options
 */
function toParams(options = {}) {
  return Object.fromEntries(
    Object.entries(options)
      .filter(([, value]) => value !== undefined)
      .map(([name, value]) =>
        name === "timeoutMs"
          ? ["timeout", value / 1000]
          : [name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`), value],
      ),
  );
}

/** @param {api.Data | undefined} data */
const encode = (data) =>
  ArrayBuffer.isView(data) ? { $base64: Buffer.from(data).toString("base64") } : data;

/** @param {{ $base64: string } | null} data */
const decode = (data) => data && Buffer.from(data.$base64, "base64");

/** @param {api.ProduceOptions & { value?: api.Data }} record */
function recordParams({ key, value, headers, ...rest }) {
  const pairs = Array.isArray(headers) ? headers : Object.entries(headers ?? {});
  const encoded = pairs.map(([name, data]) => [name, encode(data)]);
  return toParams({ ...rest, key: encode(key), value: encode(value), headers: encoded });
}

/** @param {number | api.TopicOptions} topic */
function topicParams(topic) {
  if (typeof topic !== "object") return topic;
  const records = topic.records?.map((one) =>
    recordParams(typeof one === "object" && one !== null && !ArrayBuffer.isView(one) ? one : { value: one }),
  );
  return toParams({ ...topic, records });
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

/** @param {Call} call @param {object} handles @returns {Call} */
const bind = (call, handles) => (method, params) => call(method, { ...handles, ...params });

/**
 * Returns what a broker and a node have in common.
 * @param {Call} callBroker @param {{ node_id?: number }} node @returns {api.Controls}
 */
function controls(callBroker, node) {
  const call = bind(callBroker, node);

  /** @param {string} action @param {object} options @returns {Promise<api.Rule>} */
  async function addRule(action, options) {
    const callRule = bind(callBroker, await call(`faults.${action}`, toParams(options)));
    return { hits: () => callRule("rule.hits"), remove: () => callRule("rule.remove") };
  }

  return {
    call,
    kill: () => call("kill"),
    stop: () => call("stop"),
    restart: () => call("restart"),
    pause: () => call("pause"),
    resume: () => call("resume"),
    log: () => call("log"),
    faults: {
      dropRequest: (api, filter) => addRule("drop_request", { api, ...filter }),
      dropResponse: (api, filter) => addRule("drop_response", { api, ...filter }),
      restart: (api, filter) => addRule("restart", { api, ...filter }),
      error: (api, error, filter) => addRule("error", { api, error, ...filter }),
      delay: (api, ms, filter) => addRule("delay", { api, seconds: ms / 1000, ...filter }),
      throttle: (api, ms, filter) => addRule("throttle", { api, seconds: ms / 1000, ...filter }),
      diskFull: (filter) => addRule("disk_full", { ...filter }),
      rebalance: (group, options) => addRule("rebalance", { group, ...options }),
      advanceClock: (ms) => call("faults.advance_clock", { seconds: ms / 1000 }),
      clear: () => call("faults.clear"),
    },
  };
}

/** @param {Record<string, string>} config @returns {api.ClientSettings} */
function clientSettings(config) {
  const { "ssl.ca.location": ca, "sasl.username": username, "sasl.password": password } = config;
  const mechanism = /** @type {"plain"} */ (config["sasl.mechanism"]?.toLowerCase());
  return {
    librdkafkaConfig: config,
    kafkajsConfig: {
      brokers: config["bootstrap.servers"].split(","),
      ...(ca && { ssl: { ca: [readFileSync(ca, "utf8")] } }),
      ...(mechanism && { sasl: { mechanism, username, password } }),
    },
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
  // That hook is skipped if an earlier one throws, and by Node.js 20.12. The signal follows all hooks.
  test.signal.addEventListener("abort", () => broker.close().catch(() => {}));
}

/** @param {any} value */
const isTestContext = (value) => typeof (value?.onTestFinished ?? value?.after) === "function";

/** @param {api.BrokerOptions} options @returns {Promise<api.Broker>} */
async function start({ topics, seed, ...rest } = {}) {
  const declared =
    typeof topics !== "object" || Array.isArray(topics)
      ? topics
      : Object.fromEntries(Object.entries(topics).map(([name, topic]) => [name, topicParams(topic)]));
  const callServer = connect();
  const started = await callServer(
    "start",
    toParams({ ...rest, topics: declared, seed: seed && resolve(seed) }),
  );
  for (const warning of started.warnings) process.emitWarning(warning, "BarnabasWarning");
  const call = bind(callServer, { broker: started.broker });

  /** @type {api.BrokerNode[]} */
  const nodes = started.brokers.map((/** @type {any} */ { node_id, port, data_dir }) => ({
    ...controls(call, { node_id }),
    nodeId: node_id,
    port,
    dataDir: data_dir,
  }));
  /** @type {Promise<void> | undefined} */
  let closing;

  /** @type {api.Broker} */
  const broker = {
    ...controls(call, {}),
    ...clientSettings(started.confluent_config),
    bootstrapServers: started.bootstrap_servers,
    containerBootstrapServers: started.container_bootstrap_servers,
    consoleUrl: started.console_url,
    schemaRegistryUrl: started.schema_registry_url,
    nodes,
    login: async (user) => clientSettings((await call("login", { user })).confluent_config),
    createTopic: (name, options) => call("create_topic", toParams({ name, ...options })),
    deleteTopic: (name) => call("delete_topic", { name }),
    produce: (topic, values, options = {}) =>
      call("produce", { topic, values: [values].flat().map(encode), ...recordParams(options) }),
    records: async (topic, options) => (await call("records", toParams({ topic, ...options }))).map(toRecord),
    waitForRecords: async (topic, count, options) =>
      (await call("wait_for_records", toParams({ topic, count, ...options }))).map(toRecord),
    waitUntilConsumed: (group, options) => call("wait_until_consumed", toParams({ group, ...options })),
    waitForCleanup: (options) => call("wait_for_cleanup", toParams(options)),
    waitUntilInSync: (options) => call("wait_until_in_sync", toParams(options)),
    async leader(topic, partition) {
      const leader = await call("leader", { topic, partition });
      return nodes[leader.node_id - nodes[0].nodeId];
    },
    reset: () => call("reset"),
    recover: () => call("recover"),
    report: () => call("report"),
    async use(/** @type {any} */ test) {
      await call("clear_report");
      if (isTestContext(test)) return afterTest(test, broker, broker.recover);
      return run(broker, test, broker.recover);
    },
    close: () => (closing ??= call("close")),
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
  try {
    return await body(broker);
  } catch (error) {
    addReport(error, await reportOf(broker));
    throw error;
  } finally {
    await end();
  }
}

/** @type {typeof api.startBroker} */
const startBroker = async (/** @type {any} */ first = {}, /** @type {any} */ options = {}) => {
  if (!isTestContext(first)) return start(first);
  const broker = await start(options);
  afterTest(first, broker, first.onTestFinished ? broker.close : () => closeLast(first, broker));
  return broker;
};

/** @type {typeof api.withBroker} */
const withBroker = async (options, body) => {
  const broker = await start(options);
  return run(broker, body, broker.close);
};

module.exports = { BarnabasError, startBroker, withBroker };
