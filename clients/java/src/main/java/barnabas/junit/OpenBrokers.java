package barnabas.junit;

import com.google.gson.JsonElement;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentSkipListMap;

/**
 * Follows the brokers of this JVM by their calls to the test server, however a test starts them. Each has a
 * number, which counts from 1 in the order of their startup.
 */
final class OpenBrokers {
  private static final List<String> TRAFFIC =
      List.of("kafka_server_brokertopicmetrics_bytesin_total", "kafka_server_brokertopicmetrics_bytesout_total");
  private static final ConcurrentSkipListMap<Integer, Node> OPEN = new ConcurrentSkipListMap<>();
  private static final Set<Integer> OF_ANNOTATIONS = new TreeSet<>();
  private static int started;

  /** How many brokers have started, and the bytes of records that each open one has taken and served. */
  record Usage(int started, Map<Integer, Double> bytes) {
    /** Returns the numbers of the brokers that have started or moved records since an earlier time. */
    Set<Integer> since(Usage earlier) {
      Set<Integer> used = new TreeSet<>();
      for (int number = earlier.started + 1; number <= started; number++) {
        used.add(number);
      }
      bytes.forEach(
          (number, count) -> {
            if (count.isNaN() || !count.equals(earlier.bytes.get(number))) {
              used.add(number);
            }
          });
      return used;
    }
  }

  private OpenBrokers() {}

  static synchronized void noteCall(TestServer server, String method, Map<String, ?> params, JsonElement result) {
    if (method.equals("start")) {
      OPEN.put(++started, new Node(server, result.getAsJsonObject().get("broker").getAsInt(), null));
    } else if (method.equals("close")) {
      int handle = TestServer.JSON.toJsonTree(params.get("broker")).getAsInt();
      OPEN.values().removeIf(broker -> broker.server == server && broker.handle == handle);
    }
  }

  /** Notes a broker that the extension starts again for each rerun. */
  static synchronized void noteAnnotation(TestBroker annotated) {
    OPEN.forEach(
        (number, broker) -> {
          if (broker.server == annotated.server && broker.handle == annotated.handle) {
            OF_ANNOTATIONS.add(number);
          }
        });
  }

  /** Returns whether the project's own code keeps one of these brokers open. */
  static synchronized boolean isAnyKept(Set<Integer> numbers) {
    return numbers.stream().anyMatch(number -> OPEN.containsKey(number) && !OF_ANNOTATIONS.contains(number));
  }

  static synchronized int started() {
    return started;
  }

  static List<Node> startedAfter(int number) {
    return List.copyOf(OPEN.tailMap(number, false).values());
  }

  static synchronized Usage usage() {
    Map<Integer, Double> bytes = new HashMap<>();
    OPEN.forEach(
        (number, broker) -> {
          if (!OF_ANNOTATIONS.contains(number)) {
            bytes.put(number, traffic(broker));
          }
        });
    return new Usage(started, bytes);
  }

  private static double traffic(Node broker) {
    try {
      return TRAFFIC.stream().mapToDouble(broker::metric).sum();
    } catch (BarnabasException e) {
      return Double.NaN; // it is down or has no metrics, so any test may have used it
    }
  }
}
