package barnabas.junit;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.reflect.TypeToken;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * A temporary Kafka broker or cluster. {@link Barnabas} injects one, and {@link #builder} starts one.
 *
 * <p>It is safe for concurrent use. Its methods throw {@link BarnabasException}. For outages in a
 * cluster, use {@link #nodes} or {@link #leader}.
 */
public final class TestBroker extends Node implements AutoCloseable {
  private static final String TOKEN_URL = "sasl.oauthbearer.token.endpoint.url";

  private final JsonObject started;
  private final double timeoutSeconds;
  private final String tokenUrl;
  private final AtomicBoolean closed = new AtomicBoolean();

  /** Those of its annotations, or null if it is from a builder. */
  final Options options;

  final List<String> declaredTopics;
  final int defaultPartitions;
  final AtomicInteger classesInProgress = new AtomicInteger();
  volatile boolean isOwnedByATest;
  volatile boolean hasService;
  volatile boolean hasObserver;

  private TestBroker(TestServer server, JsonObject started, Builder builder, Options options) {
    super(server, started.get("broker").getAsInt(), null);
    this.started = started;
    this.timeoutSeconds = Faults.seconds(builder.waitTimeout);
    this.options = options;
    declaredTopics = builder.topicNames();
    defaultPartitions = builder.defaultPartitions();
    if (started.get("kerberos") instanceof JsonObject kerberos) {
      System.setProperty("java.security.krb5.conf", kerberos.get("krb5_conf").getAsString());
    }
    tokenUrl = (String) clientConfig().get(TOKEN_URL);
    if (tokenUrl != null) {
      IdentityProvider.setAllowed(tokenUrl, true);
    }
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

  /** Returns {@link #clientConfig()} for a declared user, or with Kerberos or OAuth for any name. */
  public Map<String, Object> clientConfig(String user) {
    return config(send("login", Map.of("user", user)).getAsJsonObject());
  }

  /** Creates a Kerberos user if it is new, and returns its keytab. The realm is BARNABAS.TEST. */
  public Path keytab(String user) {
    if (!(started.get("kerberos") instanceof JsonObject)) {
      throw new IllegalStateException("a keytab needs kerberos = true");
    }
    JsonObject login = send("login", Map.of("user", user)).getAsJsonObject();
    return Path.of(login.getAsJsonObject("kerberos").get("keytab").getAsString());
  }

  /** Returns the identity provider, which gives out tokens and can be stopped. */
  public IdentityProvider oauth() {
    if (tokenUrl == null) {
      throw new IllegalStateException("there is no identity provider; set oauth = true");
    }
    return new IdentityProvider(this);
  }

  private static Map<String, Object> config(JsonObject login) {
    Map<String, Object> config = new HashMap<>();
    for (var entry : login.getAsJsonObject("java_config").entrySet()) {
      config.put(entry.getKey(), entry.getValue().getAsString());
    }
    if (config.containsKey(TOKEN_URL) && !IdentityProvider.hasJackson()) {
      config.put("sasl.login.callback.handler.class", "barnabas.junit.TokenHandler");
    }
    return config;
  }

  /** Returns the address of the schema registry, which must have been asked for. */
  public String schemaRegistryUrl() {
    return send("schema_registry_url", Map.of()).getAsString();
  }

  boolean hasSchemaRegistry() {
    return started.has("schema_registry_url");
  }

  /** Returns HOST:PORT of a cluster's controller, for {@code bootstrap.controllers}. */
  public String controllerAddress() {
    return send("controller_address", Map.of()).getAsString();
  }

  /** Creates a topic and waits until every running node knows it. */
  public void createTopic(String name, int partitions) {
    createTopic(name, partitions, Map.of());
  }

  /** Creates a topic with settings such as {@code cleanup.policy}. */
  public void createTopic(String name, int partitions, Map<String, ?> config) {
    createTopic(name, partitions, -1, config);
  }

  /** Creates a topic with this many replicas of each partition. */
  public void createTopic(String name, int partitions, int replicationFactor) {
    createTopic(name, partitions, replicationFactor, Map.of());
  }

  /** Creates a topic with replicas and settings. For either number, -1 takes the broker's default. */
  public void createTopic(String name, int partitions, int replicationFactor, Map<String, ?> config) {
    send(
        "create_topic",
        Map.of(
            "name", name,
            "partitions", partitions,
            "replication_factor", replicationFactor,
            "config", config));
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

  /** Waits until a group has a position in each partition of the topics, by default its own, so it misses no record. */
  public void waitUntilReading(String group, String... topics) {
    await("wait_until_reading", Map.of("group", group, "topics", topics));
  }

  /** Returns a group's committed offsets, by topic and partition. */
  public Map<String, Map<Integer, Long>> committedOffsets(String group) {
    var type = new TypeToken<Map<String, Map<Integer, Long>>>() {}.getType();
    return TestServer.JSON.fromJson(send("committed_offsets", Map.of("group", group)), type);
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

  /**
   * Starts a TCP proxy, through which a service's calls to a database or an HTTP server get faults.
   *
   * @param address HOST:PORT, or a URL such as {@code jdbc:postgresql://localhost:5432/shop}
   * @return the same text with the proxy's host and port, for the service and not for the test's own calls
   */
  public String proxy(String address) {
    return send("proxy", Map.of("address", address)).getAsString();
  }

  /** Starts a {@link #proxy(String)} with a name for reports and for the target of a fault. */
  public String proxy(String address, String name) {
    return send("proxy", Map.of("address", address, "name", name)).getAsString();
  }

  /** Starts the service under test as a process, with its own listener in KAFKA_BOOTSTRAP_SERVERS. */
  public Service service(String... command) {
    return service(List.of(command), Map.of());
  }

  /** Starts a {@link #service(String...)} with more environment variables. */
  public Service service(List<String> command, Map<String, String> env) {
    return service(command, env, Path.of(""));
  }

  /** Starts a {@link #service(String...)} with more environment variables, in a working directory. */
  public Service service(List<String> command, Map<String, String> env, Path directory) {
    Map<String, Object> params = Map.of("command", command, "env", env, "cwd", directory.toAbsolutePath().toString());
    Service service = new Service(this, send("service", params).getAsJsonObject().get("service").getAsInt());
    hasService = true;
    return service;
  }

  /**
   * Tells an exploration how to read what the service leaves behind. The same name again replaces the function.
   *
   * @param name for reports. With the name of a proxy or a DataSource bean, this is its outcome.
   * @param function returns a collection of rows, or a map in which each collection is a table. Only an exploration
   *     calls it, on another thread and with a limit of 10 seconds.
   */
  public void observe(String name, Callable<?> function) {
    Observer.register(this, name, Objects.requireNonNull(function, "function"));
    hasObserver = true;
  }

  /** Has an exploration {@link #observe(String, Callable)} the tables of a SQLite file. */
  public void observe(String name, Path sqliteFile) {
    send("observe", Map.of("name", name, "source", sqliteFile.toAbsolutePath().toString()));
    hasObserver = true;
  }

  /**
   * Ends the test's body: an exploration waits for the service and reads its outcome. Call it if the test's method
   * itself closes what the service or an observer needs.
   */
  public void settle() {
    send("settle", Map.of());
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

  /** Resumes and restarts all nodes, removes all faults and undoes changed settings. Data stays. */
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
      if (tokenUrl != null) {
        IdentityProvider.setAllowed(tokenUrl, false);
      }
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
    private final JsonObject params = new JsonObject();
    private Duration waitTimeout = Duration.ofSeconds(30);

    private Builder() {}

    /** Creates a topic at startup. -1 partitions takes the broker's default. */
    public Builder topic(String name, int partitions) {
      return argument("topics", Map.of(name, Map.of("partitions", partitions)));
    }

    /** Creates a topic at startup, with this many replicas of each partition. */
    public Builder topic(String name, int partitions, int replicationFactor) {
      return topic(name, partitions)
          .argument("topics", Map.of(name, Map.of("replication_factor", replicationFactor)));
    }

    /** Gives every node a setting, by Kafka's name. */
    public Builder config(String key, Object value) {
      return argument("config", Collections.singletonMap(key, value));
    }

    /** Starts a cluster of this size. */
    public Builder brokers(int count) {
      return argument("brokers", count);
    }

    /** Gives one node a setting, such as {@code broker.rack}. */
    public Builder brokerConfig(int nodeId, String key, Object value) {
      return argument("broker_config", Map.of(nodeId, Collections.singletonMap(key, value)));
    }

    /** Gives a cluster's controller a setting, such as {@code broker.session.timeout.ms}. */
    public Builder controllerConfig(String key, Object value) {
      return argument("controller_config", Collections.singletonMap(key, value));
    }

    /** Gives each broker this many log directories. */
    public Builder logDirs(int count) {
      return argument("log_dirs", count);
    }

    /** Sets the protocol of the client listener: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. */
    public Builder security(String protocol) {
      return argument("security", protocol);
    }

    /** Uses TLS and requires a client certificate, which {@link TestBroker#clientConfig()} includes. */
    public Builder mutualTls() {
      return argument("mutual_tls", true);
    }

    /** Starts a Kerberos realm, and sets the system property {@code java.security.krb5.conf}. */
    public Builder kerberos() {
      return argument("kerberos", true);
    }

    /** Starts an identity provider, and has clients log in with OAUTHBEARER. See {@link TestBroker#oauth()}. */
    public Builder oauth() {
      return argument("oauth", true);
    }

    /** Adds a SASL user. */
    public Builder user(String name, String password) {
      return argument("users", Map.of(name, Map.of("password", password)));
    }

    /** Creates the topics, records, users and ACLs of a TOML file. */
    public Builder seed(Path file) {
      return argument("seed", file.toAbsolutePath().toString());
    }

    /** Uses Kafka's defaults, waits and errors where test brokers are more lenient. */
    public Builder strict() {
      return argument("strict", true);
    }

    /** Offers only the APIs, versions and features of a Kafka release, such as "3.6". */
    public Builder kafkaVersion(String release) {
      return argument("kafka_version", release);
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

    /**
     * Sets any argument of the test server's {@code start}, such as port or sasl_mechanism. A map is
     * merged with what the argument has already.
     */
    public Builder argument(String name, Object value) {
      JsonElement given = TestServer.JSON.toJsonTree(value);
      merge(params, name, name.equals("topics") ? topicsByName(given) : given);
      return this;
    }

    /** Gives the short forms of topics, which are names and partition counts, the form that merges. */
    private static JsonElement topicsByName(JsonElement given) {
      JsonObject topics = new JsonObject();
      if (given instanceof JsonObject byName) {
        for (var entry : byName.entrySet()) {
          JsonObject counted = new JsonObject();
          counted.add("partitions", entry.getValue());
          topics.add(entry.getKey(), entry.getValue().isJsonObject() ? entry.getValue() : counted);
        }
      } else {
        for (JsonElement name : given instanceof JsonArray names ? names : List.of(given)) {
          topics.add(name.getAsString(), new JsonObject());
        }
      }
      return topics;
    }

    private static void merge(JsonObject into, String name, JsonElement value) {
      if (into.get(name) instanceof JsonObject earlier && value instanceof JsonObject entries) {
        entries.entrySet().forEach(entry -> merge(earlier, entry.getKey(), entry.getValue()));
      } else if (into.has(name) && (into.get(name).isJsonObject() || value.isJsonObject())) {
        throw new IllegalArgumentException(name + " is given both as a map and as another value");
      } else {
        into.add(name, value);
      }
    }

    private List<String> topicNames() {
      return params.get("topics") instanceof JsonObject topics ? List.copyOf(topics.keySet()) : List.of();
    }

    /** Returns the protocol that {@link #security} has set, or else PLAINTEXT. */
    String protocol() {
      return params.has("security") ? params.get("security").getAsString() : "PLAINTEXT";
    }

    private int defaultPartitions() {
      return params.get("config") instanceof JsonObject config && config.has("num.partitions")
          ? Integer.parseInt(config.get("num.partitions").getAsString().strip())
          : 1;
    }

    /** Starts the broker and returns once it serves clients. */
    public TestBroker start() {
      return start(null);
    }

    TestBroker start(Options options) {
      TestServer server = TestServer.shared();
      JsonObject started = server.call("start", params.asMap()).getAsJsonObject();
      started.getAsJsonArray("warnings").forEach(warning -> Output.warn(warning.getAsString()));
      TestBroker broker = new TestBroker(server, started, this, options);
      if (options != null) {
        OpenBrokers.noteAnnotation(broker);
      }
      return broker;
    }
  }
}
