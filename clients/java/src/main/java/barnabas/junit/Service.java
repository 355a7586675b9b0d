package barnabas.junit;

import com.google.gson.JsonElement;
import java.util.Map;

/** A process that {@link TestBroker#service} has started. It stops when its broker closes. */
public final class Service {
  private final TestBroker broker;
  private final int handle;

  Service(TestBroker broker, int handle) {
    this.broker = broker;
    this.handle = handle;
  }

  /** Returns what it has written to its standard output and error. */
  public String output() {
    return send("output").getAsString();
  }

  /** Returns whether its process is alive. */
  public boolean isRunning() {
    return send("is_running").getAsBoolean();
  }

  /** Shuts it down with SIGTERM. */
  public void stop() {
    send("stop");
  }

  /** Crashes it with SIGKILL. */
  public void kill() {
    send("kill");
  }

  /** Starts it again, after a shutdown if it is running. */
  public void restart() {
    send("restart");
  }

  private JsonElement send(String method) {
    return broker.send("service." + method, Map.of("service", handle));
  }
}
