package barnabas.junit;

import java.time.Duration;
import java.util.HashMap;
import java.util.Map;

/**
 * Injects faults. Filters come first, and each returns a new instance:
 *
 * <pre>{@code
 * Faults.Rule lost = kafka.faults().forTopic("orders").times(1).dropResponse("Produce");
 * }</pre>
 *
 * <p>APIs and errors have Kafka's names, such as Produce and NOT_ENOUGH_REPLICAS. Counts are per
 * node.
 */
public final class Faults {
  private final Node node;
  private final Map<String, Object> params;

  Faults(Node node, Map<String, Object> params) {
    this.node = node;
    this.params = params;
  }

  /** Stops after this many hits. The default is unlimited. */
  public Faults times(int count) {
    return with("times", count);
  }

  /** Lets this many matching requests pass first. */
  public Faults after(int count) {
    return with("after", count);
  }

  /** Matches the requests that contain a topic. */
  public Faults forTopic(String name) {
    return with("topic", name);
  }

  /** Matches the requests of a group. */
  public Faults forGroup(String name) {
    return with("group", name);
  }

  /** Matches the requests of a client. */
  public Faults forClientId(String id) {
    return with("client_id", id);
  }

  /** Hits this share of the requests. The same seed makes the same choices. */
  public Faults probability(double share, long seed) {
    return with("probability", share).with("seed", seed);
  }

  /** Closes the connection without handling the request. */
  public Rule dropRequest(String api) {
    return with("api", api).add("drop_request");
  }

  /** Handles the request, then closes the connection instead of responding. */
  public Rule dropResponse(String api) {
    return with("api", api).add("drop_response");
  }

  /** Handles the request, then restarts the broker instead of responding. */
  public Rule restart(String api) {
    return with("api", api).add("restart");
  }

  /** Returns an error without handling the request. */
  public Rule error(String api, String error) {
    return with("api", api).with("error", error).add("error");
  }

  /** Handles the request, but responds late. */
  public Rule delay(String api, Duration delay) {
    return with("api", api).with("seconds", seconds(delay)).add("delay");
  }

  /** Responds with a throttle time, and holds the connection's next request that long. */
  public Rule throttle(String api, Duration throttle) {
    return with("api", api).with("seconds", seconds(throttle)).add("throttle");
  }

  /** Fails produce requests and offset commits with the errors of a failed write. */
  public Rule diskFull() {
    return add("disk_full");
  }

  /** Rebalances a group at its next heartbeat, once unless {@link #times} says otherwise. */
  public Rule rebalance(String group) {
    return forGroup(group).add("rebalance");
  }

  /** Stores no produce request for a while, from the first one on. */
  public Rule holdOutput(Duration hold) {
    return with("seconds", seconds(hold)).add("hold_output");
  }

  /** Fails produce requests with INVALID_RECORD, which no client retries. */
  public Rule refuseOutput() {
    return add("refuse_output");
  }

  /** Delivers only the first records of an input topic, refuses the last one's output once, and goes on. */
  public Rule refuseAlone(String topic, String input, int records) {
    return forTopic(topic).with("input", input).with("records", records).add("refuse_alone");
  }

  /** Stores the records of a produce request, but responds late. */
  public Rule lateResponse(Duration delay) {
    return with("seconds", seconds(delay)).add("late_response");
  }

  /** Treats a member that commits as replaced until it rejoins, once unless {@link #times} is set. */
  public Rule takePartitions() {
    return add("take_partitions");
  }

  /** Delivers some records of a topic, and withholds the rest until a group has rebalanced. */
  public Rule rebalanceMidBatch(String topic, int records) {
    return forTopic(topic).with("records", records).add("rebalance_mid_batch");
  }

  /** Leaves offsets unused before and within each batch of a topic. */
  public Rule addGaps(String topic) {
    return forTopic(topic).add("add_gaps");
  }

  /** Puts an aborted copy of a record before and within each batch of a topic. */
  public Rule addAborted(String topic) {
    return forTopic(topic).add("add_aborted");
  }

  /** Puts a record with a null value before and within each batch of a topic. */
  public Rule addTombstones(String topic) {
    return forTopic(topic).add("add_tombstones");
  }

  /** Puts a value that cannot be decoded before and within each batch of a topic. */
  public Rule addPoison(String topic) {
    return forTopic(topic).add("add_poison");
  }

  /** Gives a topic this many more partitions, now or when it is created. */
  public Rule addPartitions(String topic, int count) {
    return forTopic(topic).with("count", count).add("add_partitions");
  }

  /** Moves the broker's time forward, so that sessions, transactions and records expire. */
  public void advanceClock(Duration by) {
    node.send("faults.advance_clock", with("seconds", seconds(by)).params);
  }

  /** Removes all rules. */
  public void clear() {
    node.send("faults.clear", params);
  }

  static double seconds(Duration duration) {
    return duration.toMillis() / 1000.0;
  }

  private Faults with(String name, Object value) {
    Map<String, Object> more = new HashMap<>(params);
    more.put(name, value);
    return new Faults(node, more);
  }

  private Rule add(String action) {
    int rule = node.send("faults." + action, params).getAsJsonObject().get("rule").getAsInt();
    return new Rule(node.server, Map.of("broker", node.handle, "rule", rule));
  }

  /** An installed fault. It lasts until it is closed or its broker stops. */
  public static final class Rule implements AutoCloseable {
    private final TestServer server;
    private final Map<String, Integer> handles;

    private Rule(TestServer server, Map<String, Integer> handles) {
      this.server = server;
      this.handles = handles;
    }

    /** Returns how many requests it has affected. */
    public int hits() {
      return server.call("rule.hits", handles).getAsInt();
    }

    /** Ends the fault. {@link #hits} keeps its value. */
    @Override
    public void close() {
      server.call("rule.remove", handles);
    }
  }
}
