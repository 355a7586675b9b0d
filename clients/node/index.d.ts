/// <reference types="node" />

/**
 * Starts a broker for a test of node:test or Vitest. When the test ends, the broker is removed, and a failed
 * test gets its report.
 */
export function startBroker(test: TestContext, options?: BrokerOptions): Promise<Broker>;
/** Starts a broker that lasts until `close()`, the end of its `await using` block, or the end of the process. */
export function startBroker(options?: BrokerOptions): Promise<Broker>;

/** Runs `body` with a fresh broker, and adds the broker's report to an error that it throws. For Jest. */
export function withBroker<Result>(
  options: BrokerOptions,
  body: (broker: Broker) => Result | Promise<Result>,
): Promise<Result>;

/** The argument of a test function in node:test or Vitest. */
export type TestContext = { after: Function; diagnostic: Function } | { onTestFinished: Function };

/** Every promise of this package rejects with it when the call fails. */
export class BarnabasError extends Error {
  /** Such as TimeoutError, ClientError, StartupError or ValueError; ServerError if `barnabas` is not running. */
  readonly type: string;
}

/** A key, value or header value. Text is encoded as UTF-8. */
export type Data = string | Uint8Array | null;

/** Settings by Kafka's names. */
export type Config = Record<string, string | number | boolean | string[]>;

export interface BrokerOptions {
  /** Created at startup: names, or each name with its number of partitions or its options. */
  topics?: string[] | Record<string, number | TopicOptions>;
  config?: Config;
  /** Starts a cluster of this size. Node ids count from 1. */
  brokers?: number;
  /** The settings of single nodes by id, such as `broker.rack`. */
  brokerConfig?: Record<number, Config>;
  /** The settings of a cluster's controller. */
  controllerConfig?: Config;
  /** How many log directories each node has. The default is 1. */
  logDirs?: number;
  /** Each name with its password, or with ACLs as in a seed file. */
  users?: Record<string, string | { password: string; acls?: Record<string, unknown>[] }>;
  /** The path of a TOML file with topics, records, users and ACLs. */
  seed?: string;
  security?: "PLAINTEXT" | "SSL" | "SASL_PLAINTEXT" | "SASL_SSL";
  saslMechanism?: "PLAIN" | "SCRAM-SHA-256" | "SCRAM-SHA-512";
  /** Uses TLS and requires a client certificate, which `kafkajsConfig` and `librdkafkaConfig` include. */
  mutualTls?: boolean;
  /**
   * Starts a Kerberos realm. Until the broker closes, `process.env` has the default user's KRB5 variables.
   * KafkaJS has no GSSAPI.
   */
  kerberos?: boolean;
  /** Starts an identity provider, and has clients log in with OAUTHBEARER. */
  oauth?: boolean;
  /** Of the first node. By default each gets a free one. */
  port?: number;
  /** Also listens on ::1, for clients that are given `localhost`. */
  ipv6?: boolean;
  /** HOST[:PORT] by which containers reach this machine. This listener is open to the network. */
  containerListener?: string;
  /** Uses Kafka's defaults, waits and errors where test brokers are more lenient. */
  strict?: boolean;
  /** A Kafka release, such as "3.6". Only its APIs, versions and features are offered. */
  kafkaVersion?: string;
  console?: boolean;
  schemaRegistry?: boolean;
}

export interface TopicOptions {
  partitions?: number;
  replicationFactor?: number;
  config?: Config;
  records?: (Data | (ProduceOptions & { value?: Data }))[];
}

export interface ProduceOptions {
  key?: Data;
  headers?: Record<string, Data> | [string, Data][];
  /** By default chosen from the key as the Java client does, and 0 without a key. */
  partition?: number;
  timestampMs?: number;
}

export interface KafkaRecord {
  topic: string;
  partition: number;
  offset: number;
  timestampMs: number;
  key: Buffer | null;
  value: Buffer | null;
  headers: [string, Buffer | null][];
}

export interface WaitOptions {
  /** 30,000 by default. */
  timeoutMs?: number;
}

type Sasl<Mechanism> = Mechanism extends string
  ? { mechanism: Mechanism; username: string; password: string }
  : never;

/** It has no user and no password. They are declared so that code which reads them from any `sasl` compiles. */
interface OAuthSasl {
  mechanism: "oauthbearer";
  oauthBearerProvider: () => Promise<{ value: string; principal: string; lifetime: number }>;
  username: never;
  password: never;
}

/** The identity provider of a broker with the option `oauth`. */
export interface IdentityProvider {
  readonly tokenUrl: string;
  readonly jwksUrl: string;
  readonly issuer: string;
  readonly audience: string;
  /** A token for any user, also while the endpoint is stopped. With a lifetime of 0 it has already expired. */
  token(user?: string, lifetimeMs?: number): Promise<string>;
  /** Has later tokens last this long, instead of an hour. */
  setTokenLifetime(ms: number): Promise<void>;
  /** Has the endpoint refuse connections. Tokens that clients already have stay valid. */
  stop(): Promise<void>;
  start(): Promise<void>;
}

export interface ClientSettings {
  /** For `new Kafka(...)` of KafkaJS. */
  readonly kafkajsConfig: {
    brokers: string[];
    ssl?: { ca: string[]; cert?: string; key?: string };
    sasl?: Sasl<"plain" | "scram-sha-256" | "scram-sha-512"> | OAuthSasl;
  };
  /** For Confluent's client and node-rdkafka. */
  readonly librdkafkaConfig: Record<string, string>;
  /** With the option `kerberos`. librdkafka logs in as the user whose `environment` is in `process.env`. */
  readonly kerberos?: {
    principal: string;
    keytab: string;
    krb5Conf: string;
    environment: Record<string, string>;
  };
}

/** What a standalone broker and a node of a cluster can do. */
export interface Controls {
  /** Crashes it with SIGKILL. In a cluster, this resolves after the failover. */
  kill(): Promise<void>;
  /** Shuts it down cleanly. */
  stop(): Promise<void>;
  /**
   * Starts it again with the same port and data, after a clean shutdown if it is running. A cluster restarts
   * its nodes one at a time.
   */
  restart(): Promise<void>;
  /** Restarts it with changes to its settings, which last until `recover()` or `reset()`. */
  restartWith(config: Config): Promise<void>;
  /** Freezes it with its connections open. */
  pause(): Promise<void>;
  resume(): Promise<void>;
  /** What it has logged, across restarts. A cluster gives the logs of all its nodes. */
  log(): Promise<string>;
  /** The metrics by series, such as `name{topic="a"}`. A cluster adds up its running nodes. */
  metrics(): Promise<Record<string, number>>;
  /** The sum of a metric's series that have these labels, or 0 if there are none. */
  metric(name: string, labels?: Record<string, string | number>): Promise<number>;
  /** Those of a cluster apply to all its running nodes. */
  readonly faults: Faults;
  /** Calls any method of the test server, with the server's names and JSON values. */
  call<Result = unknown>(method: string, params?: Record<string, unknown>): Promise<Result>;
}

export interface BrokerNode extends Controls {
  readonly nodeId: number;
  readonly port: number;
  /** The first of `logDirs`. */
  readonly dataDir: string;
  readonly logDirs: string[];
}

/** A standalone broker or a cluster. For outages in a cluster, use `nodes` or `leader`. */
export interface Broker extends Controls, ClientSettings, AsyncDisposable {
  /** HOST:PORT of each node, separated by commas. Restarts do not change them. */
  readonly bootstrapServers: string;
  readonly containerBootstrapServers?: string;
  readonly consoleUrl?: string;
  /** HOST:PORT of a cluster's controller, for `bootstrap.controllers`. */
  readonly controllerAddress?: string;
  readonly schemaRegistryUrl?: string;
  readonly nodes: BrokerNode[];
  /** With the option `oauth`. */
  readonly oauth?: IdentityProvider;
  /** The client settings for one of `users`. With `kerberos` or `oauth`, it can be any name. */
  login(user: string): Promise<ClientSettings>;
  createTopic(name: string, options?: Omit<TopicOptions, "records">): Promise<void>;
  deleteTopic(name: string): Promise<void>;
  /** Writes one record for each value. */
  produce(topic: string, values: Data | Data[], options?: ProduceOptions): Promise<void>;
  /** The records by partition and offset; by default the committed ones of a topic that must exist. */
  records(topic: string, options?: { readCommitted?: boolean; missingOk?: boolean }): Promise<KafkaRecord[]>;
  /** The committed records, once there are at least `count`, by default 1. */
  waitForRecords(topic: string, count?: number, options?: WaitOptions): Promise<KafkaRecord[]>;
  /** Waits until a group has committed past every record of the topics, by default its own. */
  waitUntilConsumed(group: string, options?: WaitOptions & { topics?: string[] }): Promise<void>;
  /** Waits until a group has a position in each partition of the topics, by default its own. */
  waitUntilReading(group: string, options?: WaitOptions & { topics?: string[] }): Promise<void>;
  /** A group's committed offsets, by topic and partition. */
  committedOffsets(group: string): Promise<Record<string, Record<number, number>>>;
  /** Runs the retention and compaction that are due, as after `faults.advanceClock`. */
  waitForCleanup(options?: WaitOptions): Promise<void>;
  /** Waits until all running replicas of a cluster are in sync. */
  waitUntilInSync(options?: WaitOptions): Promise<void>;
  /** The leader of a partition in a cluster, by default of partition 0. */
  leader(topic: string, partition?: number): Promise<BrokerNode>;
  /**
   * Forwards to a database or another server, so that calls to it can get faults. `address` is HOST:PORT or a
   * URL, and the result is the same text with the proxy's host and port. `name` is for reports and `target`.
   */
  proxy(address: string, options?: { name?: string }): Promise<string>;
  /**
   * Starts a process that finds the broker in KAFKA_BOOTSTRAP_SERVERS. It stops when the broker closes, and the
   * broker's report includes its output.
   */
  service(command: string[], options?: ServiceOptions): Promise<Service>;
  /**
   * Tells an exploration how to read what the service leaves behind. `source` is the path of a SQLite file, or
   * returns an array of rows or an object in which each array is a table. Only an exploration calls it, with a
   * limit of 10 seconds. With the name of a proxy, it is that proxy's outcome. The same name again replaces it.
   */
  observe(name: string, source: string | (() => object | Promise<object>)): Promise<void>;
  /**
   * Ends the test's body: an exploration waits for the service and reads its outcome. `close` implies it. Call
   * it before the test closes what the service or an observer needs.
   */
  settle(): Promise<void>;
  /** Returns to the topics, records and users of the startup, with no groups or faults. */
  reset(): Promise<void>;
  /** Resumes and restarts all nodes, removes all faults and undoes changed settings. Data stays. */
  recover(): Promise<void>;
  /** Describes topics, group lag, faults, recent errors and the latest fetches. */
  report(): Promise<string>;
  /** Begins a test on a shared broker. At its end, a failed test gets the report, and the broker recovers. */
  use(test: TestContext): Promise<void>;
  /** The same around a function, for Jest. */
  use<Result>(body: (broker: Broker) => Result | Promise<Result>): Promise<Result>;
  /** Removes the broker and its data. */
  close(): Promise<void>;
}

export interface ServiceOptions {
  /** Adds to the environment that the tests had when their first broker started. */
  env?: Record<string, string | undefined>;
  /** The working directory, by default the test's. */
  cwd?: string;
}

/** The program under test, in its own process. */
export interface Service {
  /** What it has printed, across restarts. */
  output(): Promise<string>;
  isRunning(): Promise<boolean>;
  /** Sends SIGTERM and waits for the exit. */
  stop(): Promise<void>;
  /** Crashes it with SIGKILL. */
  kill(): Promise<void>;
  /** Starts it again, after stopping it if it is running. */
  restart(): Promise<void>;
}

/** Which requests a rule applies to. Counts are per node. */
export interface Filter {
  topic?: string;
  clientId?: string;
  group?: string;
  /** Lets this many matching requests pass first. */
  after?: number;
  /** Stops after this many hits. The default is unlimited. */
  times?: number;
  /** Hits this share of the requests. The same `seed` makes the same choices. */
  probability?: number;
  seed?: number;
}

/** The options of all faults. Each takes some of them. */
export interface FaultOptions extends Filter {
  /** The name of a proxy. */
  target?: string;
  /** Begins at the request that stores or commits this record, counted from 1. */
  fromRecord?: number;
  /** How many records to deliver first. */
  records?: number;
}

/** An installed fault. It lasts until it is removed or its broker stops. */
export interface Rule {
  /** How many requests it has affected. */
  hits(): Promise<number>;
  remove(): Promise<void>;
}

/** APIs and errors have Kafka's names, such as "Produce" and "NOT_ENOUGH_REPLICAS". */
// prettier-ignore
export interface Faults {
  // Generated by `python -m tools.generate.fault_wrappers`. Edit testing/kinds.py instead.

  /**
   * Delay all produce requests for the given time, which starts at the first request. A service
   * that commits its input offsets meanwhile has committed before its output was stored.
   */
  holdOutput(ms: number, options?: Pick<FaultOptions, "topic" | "clientId" | "after" | "times" | "probability" | "seed" | "fromRecord">): Promise<Rule>;
  /** Fail produce requests with INVALID_RECORD, which no client retries. */
  refuseOutput(options?: Pick<FaultOptions, "topic" | "clientId" | "after" | "times" | "probability" | "seed" | "fromRecord">): Promise<Rule>;
  /**
   * Refuse a member's commits until it rejoins, so that it reads its records again. By default the
   * member has to rejoin only once.
   */
  takePartitions(options?: Pick<FaultOptions, "topic" | "clientId" | "group" | "after" | "times" | "probability" | "seed" | "fromRecord">): Promise<Rule>;
  /**
   * Make a consumer read the first records of a topic twice. Deliver them, and refuse their offset
   * commit. Withhold the later records until the consumer has rejoined its group. By default,
   * `records` is 1.
   */
  redeliver(topic: string, options?: Pick<FaultOptions, "records" | "group">): Promise<Rule>;
  /**
   * Deliver some records of a topic, and withhold the rest until a group has rebalanced. By
   * default, `records` is 1.
   */
  rebalanceMidBatch(topic: string, options?: Pick<FaultOptions, "records" | "group">): Promise<Rule>;
  /**
   * Fail the output of one input record, to see whether later output overtakes its retry. Deliver
   * the first records of the input topic, and withhold the rest. Fail the produce request to the
   * output topic that results from the last delivered record, once, with INVALID_RECORD. Then
   * deliver the rest. By default, `records` is 1.
   */
  refuseAlone(topic: string, input: string, options?: Pick<FaultOptions, "records">): Promise<Rule>;
  /** Store the records of a produce request, but respond only after the given time. */
  lateResponse(ms: number, options?: Pick<FaultOptions, "topic" | "clientId" | "after" | "times" | "probability" | "seed">): Promise<Rule>;
  /** Close the connection without handling the request. */
  dropRequest(api: string, options?: Pick<FaultOptions, "topic" | "clientId" | "group" | "after" | "times" | "probability" | "seed">): Promise<Rule>;
  /** Handle the request, then close the connection instead of responding. */
  dropResponse(api: string, options?: Pick<FaultOptions, "topic" | "clientId" | "group" | "after" | "times" | "probability" | "seed">): Promise<Rule>;
  /** Handle the request, then restart the broker instead of responding. In a cluster, leaders move. */
  restart(api: string, options?: Pick<FaultOptions, "topic" | "clientId" | "group" | "after" | "times" | "probability" | "seed">): Promise<Rule>;
  /** Return an error, such as NOT_ENOUGH_REPLICAS, without handling the request. */
  error(api: string, error: string | number, options?: Pick<FaultOptions, "topic" | "clientId" | "group" | "after" | "times" | "probability" | "seed">): Promise<Rule>;
  /**
   * Rebalance a group at its next heartbeat. A KIP-848 member loses its partitions and rejoins. By
   * default, `times` is 1.
   */
  rebalance(group?: string, options?: Pick<FaultOptions, "times">): Promise<Rule>;
  /**
   * Split each batch that is written to a topic in two, and put an aborted record before each half
   * and after the second.
   */
  addAborted(topic: string, options?: Pick<FaultOptions, "clientId" | "after" | "times" | "probability" | "seed">): Promise<Rule>;
  /** Split each batch that is written to a topic in two, and put a tombstone before each half. */
  addTombstones(topic: string, options?: Pick<FaultOptions, "clientId" | "after" | "times" | "probability" | "seed">): Promise<Rule>;
  /**
   * Split each batch that is written to a topic in two, and put a record that cannot be decoded
   * before each half. That record has invalid bytes, or an unknown schema id.
   */
  addPoison(topic: string, options?: Pick<FaultOptions, "clientId" | "after" | "times" | "probability" | "seed">): Promise<Rule>;
  /**
   * Split each batch that is written to a topic in two, and leave offsets unused before each half
   * and after the second.
   */
  addGaps(topic: string, options?: Pick<FaultOptions, "clientId" | "after" | "times" | "probability" | "seed">): Promise<Rule>;
  /** Give a topic more partitions, now or when it is created. By default, `count` is 2. */
  addPartitions(topic: string, count?: number): Promise<Rule>;
  /** Handle the request, but respond late. */
  delay(api: string, ms: number, options?: Pick<FaultOptions, "topic" | "clientId" | "group" | "after" | "times" | "probability" | "seed">): Promise<Rule>;
  /** Respond with a throttle time, and delay the connection's next request for that long. */
  throttle(api: string, ms: number, options?: Pick<FaultOptions, "topic" | "clientId" | "group" | "after" | "times" | "probability" | "seed">): Promise<Rule>;
  /** Fail produce requests and offset commits with the errors of a failed write. */
  diskFull(options?: Pick<FaultOptions, "topic" | "clientId" | "group" | "after" | "times" | "probability" | "seed">): Promise<Rule>;
  /**
   * Delay all calls to the database or other server behind a proxy. The delay lasts for the given
   * time, which starts at the first call.
   */
  holdCalls(ms: number, options?: Pick<FaultOptions, "target" | "after">): Promise<Rule>;
  /**
   * Close the connection of a call before it reaches the database or other server behind a proxy.
   * By default this happens once.
   */
  failCall(options?: Pick<FaultOptions, "target" | "after" | "times">): Promise<Rule>;
  /**
   * Simulate an outage of the database or other server behind a proxy. All calls to it fail for
   * the given time, which starts at the first call.
   */
  failCalls(ms: number, options?: Pick<FaultOptions, "target" | "after">): Promise<Rule>;
  /**
   * Let the database or other server behind a proxy handle a call, then close the connection
   * instead of returning the response. By default this happens once.
   */
  dropCallResponse(options?: Pick<FaultOptions, "target" | "after" | "times">): Promise<Rule>;

  // End of the generated code.

  /** Moves the broker's time forward, so that sessions, transactions and records expire. */
  advanceClock(ms: number): Promise<void>;
  /** Removes all rules. */
  clear(): Promise<void>;
}
