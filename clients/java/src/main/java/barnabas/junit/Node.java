package barnabas.junit;

import com.google.gson.JsonElement;
import com.google.gson.reflect.TypeToken;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** One broker process: a node of a cluster, or a standalone {@link TestBroker}. */
public class Node {
  final TestServer server;
  final int handle;
  private final Integer id;

  Node(TestServer server, int handle, Integer id) {
    this.server = server;
    this.handle = handle;
    this.id = id;
  }

  /** Returns the node id. */
  public int id() {
    return id != null ? id : send("node_id", Map.of()).getAsInt();
  }

  /** Crashes it with SIGKILL. In a cluster, this returns after the failover. */
  public void kill() {
    send("kill", Map.of());
  }

  /** Shuts it down cleanly. */
  public void stop() {
    send("stop", Map.of());
  }

  /**
   * Starts it again with the same port and data, after a clean shutdown if it is running. A cluster
   * restarts its nodes one at a time.
   */
  public void restart() {
    send("restart", Map.of());
  }

  /** Restarts it with changes to its settings, which last until {@link TestBroker#recover} or a reset. */
  public void restartWith(Map<String, ?> config) {
    JsonElement warnings = send("restart", Map.of("config", config)).getAsJsonObject().get("warnings");
    TestServer.stream(warnings).forEach(warning -> Output.warn(warning.getAsString()));
  }

  /** Returns its metrics by series, such as <code>name{topic="a"}</code>. A cluster adds up its nodes. */
  public Map<String, Double> metrics() {
    var type = new TypeToken<Map<String, Double>>() {}.getType();
    return TestServer.JSON.fromJson(send("metrics", Map.of()), type);
  }

  /** Returns the sum of a metric's series. */
  public double metric(String name) {
    return metric(name, Map.of());
  }

  /** Returns the sum of a metric's series that have these labels, or 0 if there are none. */
  public double metric(String name, Map<String, ?> labels) {
    return send("metric", Map.of("name", name, "labels", labels)).getAsDouble();
  }

  /** Freezes it with its connections open. */
  public void pause() {
    send("pause", Map.of());
  }

  /** Continues after {@link #pause}. */
  public void resume() {
    send("resume", Map.of());
  }

  /** Returns its log directories. */
  public List<Path> logDirs() {
    return TestServer.stream(send("log_dirs", Map.of())).map(one -> Path.of(one.getAsString())).toList();
  }

  /** Returns what it has logged, across restarts. A cluster returns the logs of all its nodes. */
  public String log() {
    return send("log", Map.of()).getAsString();
  }

  /** Returns its faults. Those of a {@link TestBroker} apply to all its running nodes. */
  public Faults faults() {
    return new Faults(this, Map.of());
  }

  /**
   * Calls any method of the test server.
   *
   * @return its JSON result as a Map, List, String, Long, Double, Boolean or null
   */
  public Object call(String method, Map<String, ?> params) {
    return TestServer.JSON.fromJson(send(method, params), Object.class);
  }

  final JsonElement send(String method, Map<String, ?> params) {
    Map<String, Object> all = new HashMap<>(params);
    all.put("broker", handle);
    if (id != null) {
      all.put("node_id", id);
    }
    return server.call(method, all);
  }
}
