package barnabas.junit;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * A temporary Kafka broker or cluster. {@link Barnabas} injects one, and {@link #builder} starts one.
 *
 * <p>It is safe for concurrent use. Its methods throw {@link BarnabasException}. For outages in a
 * cluster, use {@link #nodes} or {@link #leader}.
 */
public final class TestBroker extends Node implements AutoCloseable {
  private final JsonObject started;
  private final double timeoutSeconds;
  private final AtomicBoolean closed = new AtomicBoolean();

  private TestBroker(TestServer server, JsonObject started, Duration waitTimeout) {
    super(server, started.get("broker").getAsInt(), null);
    this.started = started;
    this.timeoutSeconds = Faults.seconds(waitTimeout);
  }

  /** Returns a builder for a broker that lasts until it is closed or the JVM exits. */
  public static Builder builder() {
    return new Builder();
  }

  /** Returns HOST:PORT of each node, separated by commas. Restarts do not change them. */
  public String bootstrapServers() {
    return started.get("bootstrap_servers").getAsString();
  }

  /** Returns a new map with the address and security settings, for a producer, consumer or admin. */
  public Map<String, Object> clientConfig() {
    return config(started);
  }

  /** Returns {@link #clientConfig()} for one of the declared users. */
  public Map<String, Object> clientConfig(String user) {
    return config(send("login", Map.of("user", user)).getAsJsonObject());
  }

  private static Map<String, Object> config(JsonObject login) {
    Map<String, Object> config = new HashMap<>();
    for (var entry : login.getAsJsonObject("java_config").entrySet()) {
      config.put(entry.getKey(), entry.getValue().getAsString());
    }
    return config;
  }

  /** Returns the address of the schema registry, which must have been asked for. */
  public String schemaRegistryUrl() {
    return send("schema_registry_url", Map.of()).getAsString();
  }

  /** Creates a topic and waits until every running node knows it. */
  public void createTopic(String name, int partitions) {
    createTopic(name, partitions, Map.of());
  }

  /** Creates a topic with settings such as {@code cleanup.policy}. */
  public void createTopic(String name, int partitions, Map<String, ?> config) {
    send("create_topic", Map.of("name", name, "partitions", partitions, "config", config));
  }

  /** Deletes a topic and waits until no running node knows it. */
  public void deleteTopic(String name) {
    send("delete_topic", Map.of("name", name));
  }

  /** Writes records without keys to partition 0. */
  public void produce(String topic, String... values) {
    send("produce", Map.of("topic", topic, "values", Arrays.asList(values)));
  }

  /** Writes one record. */
  public void produce(String topic, NewRecord record) {
    Map<String, Object> params = new HashMap<>(record.params);
    params.put("topic", topic);
    send("produce", params);
  }

  /** Returns the committed records of a topic, by partition and offset. */
  public List<KafkaRecord> records(String topic) {
    return toRecords(send("records", Map.of("topic", topic)));
  }

  /** Returns the values of {@link #records} as UTF-8 text. */
  public List<String> values(String topic) {
    return records(topic).stream().map(KafkaRecord::valueAsString).toList();
  }

  /** Returns {@link #records} once there are at least {@code count}. */
  public List<KafkaRecord> waitForRecords(String topic, int count) {
    return toRecords(await("wait_for_records", Map.of("topic", topic, "count", count)));
  }

  private static List<KafkaRecord> toRecords(JsonElement found) {
    return TestServer.stream(found).map(KafkaRecord::of).toList();
  }

  /** Waits until a group has committed past every record of the topics, by default its own. */
  public void waitUntilConsumed(String group, String... topics) {
    await("wait_until_consumed", Map.of("group", group, "topics", topics));
  }

  /** Runs the retention and compaction that are due, as after {@link Faults#advanceClock}. */
  public void waitForCleanup() {
    await("wait_for_cleanup", Map.of());
  }

  /** Waits until all running replicas of a cluster are in sync. */
  public void waitUntilInSync() {
    await("wait_until_in_sync", Map.of());
  }

  private JsonElement await(String method, Map<String, ?> params) {
    Map<String, Object> all = new HashMap<>(params);
    all.put("timeout", timeoutSeconds);
    return send(method, all);
  }

  /** Returns the nodes in the order of their ids, which count from 1. */
  public List<Node> nodes() {
    return TestServer.stream(started.get("brokers")).map(this::toNode).toList();
  }

  /** Returns the leader of a partition in a cluster, and waits for an election if it has none. */
  public Node leader(String topic, int partition) {
    return toNode(send("leader", Map.of("topic", topic, "partition", partition)));
  }

  private Node toNode(JsonElement node) {
    return new Node(server, handle, node.getAsJsonObject().get("node_id").getAsInt());
  }

  /** Returns to the topics, records and users of the startup, with no groups or faults. */
  public void reset() {
    send("reset", Map.of());
  }

  /** Resumes and restarts all nodes, and removes all faults. Data stays. */
  public void recover() {
    send("recover", Map.of());
  }

  /** Describes topics, group lag, faults, recent errors and the latest fetches. */
  public String report() {
    return send("report", Map.of()).getAsString();
  }

  /** Removes the broker and its data. Further calls do nothing. */
  @Override
  public void close() {
    if (!closed.getAndSet(true)) {
      send("close", Map.of());
    }
  }

  boolean isClosed() {
    return closed.get();
  }

  @Override
  public String toString() {
    return "Barnabas at " + bootstrapServers();
  }

  /** Configures a {@link TestBroker}. */
  public static final class Builder {
    private final Map<String, Object> topics = new LinkedHashMap<>();
    private final Map<String, Object> config = new HashMap<>();
    private final Map<Integer, Map<String, Object>> brokerConfig = new HashMap<>();
    private final Map<String, String> users = new HashMap<>();
    private final Map<String, Object> params =
        new HashMap<>(
            Map.of("topics", topics, "config", config, "broker_config", brokerConfig, "users", users));
    private Duration waitTimeout = Duration.ofSeconds(30);

    private Builder() {}

    /** Creates a topic at startup. -1 partitions takes the broker's default. */
    public Builder topic(String name, int partitions) {
      topics.put(name, partitions);
      return this;
    }

    /** Gives every node a setting, by Kafka's name. */
    public Builder config(String key, Object value) {
      config.put(key, value);
      return this;
    }

    /** Starts a cluster of this size. */
    public Builder brokers(int count) {
      return argument("brokers", count);
    }

    /** Gives one node a setting, such as {@code broker.rack}. */
    public Builder brokerConfig(int nodeId, String key, Object value) {
      brokerConfig.computeIfAbsent(nodeId, id -> new HashMap<>()).put(key, value);
      return this;
    }

    /** Sets the protocol of the client listener: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. */
    public Builder security(String protocol) {
      return argument("security", protocol);
    }

    /** Adds a SASL user. */
    public Builder user(String name, String password) {
      users.put(name, password);
      return this;
    }

    /** Creates the topics, records, users and ACLs of a TOML file. */
    public Builder seed(Path file) {
      return argument("seed", file.toAbsolutePath().toString());
    }

    /** Uses Kafka's defaults, waits and errors where test brokers are more lenient. */
    public Builder strict() {
      return argument("strict", true);
    }

    /** Serves a schema registry. */
    public Builder schemaRegistry() {
      return argument("schema_registry", true);
    }

    /** Sets how long the wait methods wait. The default is 30 seconds. */
    public Builder waitTimeout(Duration timeout) {
      waitTimeout = timeout;
      return this;
    }

    /** Sets any argument of the test server's {@code start}, such as port or sasl_mechanism. */
    public Builder argument(String name, Object value) {
      params.put(name, value);
      return this;
    }

    /** Starts the broker and returns once it serves clients. */
    public TestBroker start() {
      TestServer server = TestServer.shared();
      JsonObject started = server.call("start", params).getAsJsonObject();
      System.Logger logger = System.getLogger(TestBroker.class.getName());
      for (JsonElement warning : started.getAsJsonArray("warnings")) {
        logger.log(System.Logger.Level.WARNING, warning.getAsString());
      }
      return new TestBroker(server, started, waitTimeout);
    }
  }
}
