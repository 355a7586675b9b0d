package barnabas.junit;

import com.google.gson.JsonElement;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.lang.reflect.Field;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Collectors;
import org.junit.jupiter.api.extension.ExtensionConfigurationException;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.commons.support.ModifierSupport;
import org.junit.platform.commons.support.ReflectionSupport;

/**
 * One more run of a test in this JVM, on a thread that the test server can have interrupted. Other tests follow, so
 * the static fields of its classes and the system properties are restored.
 */
final class Rerun {
  static final String ENGINE = "junit-jupiter";
  static final String PARALLEL = "junit.jupiter.execution.parallel.enabled";
  private static final List<String> INHERITED =
      List.of(
          "junit.jupiter.conditions.deactivate",
          ExplorationListener.AUTODETECTION + "enabled",
          ExplorationListener.AUTODETECTION + "include",
          ExplorationListener.AUTODETECTION + "exclude",
          "junit.jupiter.testinstance.lifecycle.default");
  private static final long POLL_MS = 200;
  private static final int INTERRUPTS_MAX = 6;
  // Long enough for clients and a Spring context to close.
  private static final long GRACE_MS = 15_000;

  /** A test by its unique id, with JUnit's configuration parameters. */
  record Request(String id, Map<String, String> parameters, boolean isQuiet) {
    static Request of(ExtensionContext test, boolean isQuiet) {
      Map<String, String> parameters = new HashMap<>(Map.of(PARALLEL, "false"));
      for (String key : INHERITED) {
        test.getConfigurationParameter(key).ifPresent(value -> parameters.put(key, value));
      }
      String id = test.getUniqueId(); // a suite puts its own engine first
      return new Request(id.substring(id.lastIndexOf("[engine:" + ENGINE)), parameters, isQuiet);
    }
  }

  private static volatile Rerun current;
  private static int count;

  private final int number = ++count;
  private final int brokersBefore = OpenBrokers.started();
  private final Request request;
  private final List<Class<?>> classes;
  private volatile boolean isInBody;

  Rerun(Request request, List<Class<?>> classes) {
    this.request = request;
    this.classes = classes;
  }

  /** Returns the number of the rerun that is under way, or 0. */
  static int number() {
    Rerun rerun = current;
    return rerun == null ? 0 : rerun.number;
  }

  /** Returns the open brokers that this rerun has started, or all open brokers outside a rerun. */
  static List<Node> brokers() {
    Rerun rerun = current;
    return OpenBrokers.startedAfter(rerun == null ? 0 : rerun.brokersBefore);
  }

  static void beginBody() {
    Rerun rerun = current;
    if (rerun != null) {
      rerun.isInBody = true;
    }
  }

  /** Lets the service catch up after the test's method, before anything is torn down. Further calls do nothing. */
  static void endBody() {
    Rerun rerun = current;
    if (rerun == null || !rerun.isInBody) {
      return;
    }
    synchronized (rerun) {
      rerun.isInBody = false;
      Thread.interrupted(); // a rerun that was ended early must still clean up
    }
    try {
      brokers().forEach(broker -> broker.send("settle", Map.of()));
    } finally {
      Thread.interrupted();
    }
  }

  /** Runs the test until it ends or the server ends it, and returns the parameters of explore.next. */
  Map<String, String> run(TestServer server) {
    Map<Field, Object> statics = statics();
    Properties properties = (Properties) System.getProperties().clone();
    Runnable unmute = request.isQuiet ? Output.mute() : () -> {};
    try {
      return launch(server, false);
    } finally {
      unmute.run();
      System.getProperties().keySet().retainAll(properties.keySet());
      System.getProperties().putAll(properties);
      statics.forEach((field, value) -> Fields.write(field, null, value));
    }
  }

  /** Does the same as the only test of a JVM. */
  Map<String, String> runAlone(TestServer server) {
    return launch(server, true);
  }

  private Map<String, String> launch(TestServer server, boolean isAlone) {
    AtomicReference<Throwable> failure = new AtomicReference<>();
    AtomicReference<Throwable> ofLauncher = new AtomicReference<>();
    Thread thread = new Thread(() -> RerunLauncher.launch(request, isAlone, failure), "barnabas-rerun");
    thread.setDaemon(true);
    thread.setUncaughtExceptionHandler((t, error) -> ofLauncher.set(error));
    current = this;
    try {
      thread.start();
      String ended = await(thread, server);
      if (ended != null) {
        return Map.of("failure", ended, "details", ended);
      }
      if (ofLauncher.get() instanceof LinkageError error) {
        throw unusableLauncher(error);
      }
      failure.compareAndSet(null, ofLauncher.get());
      return failure.get() == null ? Map.of() : describe(failure.get());
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new BarnabasException("InterruptedError", "the exploration was interrupted", e);
    } finally {
      current = null;
    }
  }

  static RuntimeException unusableLauncher(Throwable cause) {
    return new ExtensionConfigurationException(
        "JUnit's launcher is missing or too old for exploration. Use Surefire 2.22.2 or later, or add the test "
            + "dependency org.junit.platform:junit-platform-launcher in the version of your JUnit Platform.",
        cause);
  }

  /** Waits for the thread, and returns why it was interrupted, or null. */
  private String await(Thread thread, TestServer server) throws InterruptedException {
    for (thread.join(POLL_MS); thread.isAlive(); thread.join(POLL_MS)) {
      JsonElement reason;
      synchronized (this) { // an early end must interrupt the body, not what follows it
        reason = server.call("explore.poll", Map.of("may_end_early", isInBody));
        if (reason.isJsonNull()) {
          continue;
        }
        thread.interrupt();
      }
      thread.join(GRACE_MS);
      for (int i = 1; i < INTERRUPTS_MAX && thread.isAlive(); i++) {
        thread.interrupt();
        thread.join(GRACE_MS);
      }
      if (thread.isAlive()) {
        String advice = "Add @Explore(enabled = false), or -Dbarnabas.explore.fork, which ends its process.";
        var stuck = new BarnabasException("TimeoutError", "A rerun cannot be interrupted. " + advice, null);
        stuck.setStackTrace(thread.getStackTrace());
        throw stuck;
      }
      return reason.getAsString();
    }
    return null;
  }

  private static Map<String, String> describe(Throwable failure) {
    StringWriter trace = new StringWriter();
    failure.printStackTrace(new PrintWriter(trace));
    String details =
        trace.toString().lines()
            .filter(line -> !line.matches("\\s+at (java\\.base/|org\\.junit\\.|org\\.springframework\\.|barnabas\\.junit\\.).*"))
            .collect(Collectors.joining("\n"));
    String headline = failure.toString().strip().replaceAll("\\s+", " ");
    return Map.of("failure", headline.substring(0, Math.min(headline.length(), 300)), "details", details);
  }

  private Map<Field, Object> statics() {
    Map<Field, Object> values = new HashMap<>();
    for (Class<?> type : classes) {
      for (Field field : ClassState.staticFields(type).filter(Rerun::isRestored).toList()) {
        values.put(field, ReflectionSupport.tryToReadFieldValue(field, null).toOptional().orElse(null));
      }
    }
    return values;
  }

  private static boolean isRestored(Field field) {
    return ModifierSupport.isNotFinal(field) && field.trySetAccessible();
  }
}
