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
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.commons.support.HierarchyTraversalMode;
import org.junit.platform.commons.support.ModifierSupport;
import org.junit.platform.commons.support.ReflectionSupport;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.EngineFilter;
import org.junit.platform.launcher.LauncherDiscoveryRequest;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherConfig;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * Runs one test again with a launcher of its own, so that its class starts afresh and the build tool does not
 * see it. The class is still in progress outside, so its static fields and the system properties are restored.
 */
final class Rerun {
  private static final String ENGINE = "junit-jupiter";
  private static final List<String> INHERITED =
      List.of(
          "junit.jupiter.conditions.deactivate",
          "junit.jupiter.extensions.autodetection.enabled",
          "junit.jupiter.testinstance.lifecycle.default");
  private static final long POLL_MS = 200;
  private static final int INTERRUPTS_MAX = 6;
  // Long enough for clients and a Spring context to close.
  private static final long GRACE_MS = 15_000;

  private final LauncherDiscoveryRequest request;
  private final List<Class<?>> classes;
  private final StackTraceElement frame;
  private final boolean isQuiet;

  Rerun(ExtensionContext context, boolean isQuiet) {
    String id = context.getUniqueId(); // a suite puts its own engine first
    var builder =
        LauncherDiscoveryRequestBuilder.request()
            .selectors(DiscoverySelectors.selectUniqueId(id.substring(id.lastIndexOf("[engine:" + ENGINE))))
            .filters(EngineFilter.includeEngines(ENGINE));
    for (String key : INHERITED) {
      context.getConfigurationParameter(key).ifPresent(value -> builder.configurationParameter(key, value));
    }
    request = builder.build();
    classes = Options.classes(context);
    frame =
        new StackTraceElement(
            context.getRequiredTestClass().getName(), context.getRequiredTestMethod().getName(), null, -1);
    this.isQuiet = isQuiet;
  }

  /** Returns the test as a stack frame, by which build tools and IDEs locate a failure. */
  StackTraceElement frame() {
    return frame;
  }

  /** Runs the test until it ends or the server ends it, and returns the parameters of explore.next. */
  Map<String, String> run(TestServer server) {
    Map<Field, Object> statics = statics();
    Properties properties = (Properties) System.getProperties().clone();
    Runnable unmute = isQuiet ? Output.mute() : () -> {};
    try {
      AtomicReference<Throwable> failure = new AtomicReference<>();
      Thread thread = new Thread(() -> launch(failure), "barnabas-rerun");
      thread.setDaemon(true);
      thread.setUncaughtExceptionHandler((t, error) -> failure.compareAndSet(null, error));
      thread.start();
      String ended = await(thread, server);
      if (ended != null) {
        return Map.of("failure", ended, "details", ended);
      }
      return failure.get() == null ? Map.of() : describe(failure.get());
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new BarnabasException("InterruptedError", "the exploration was interrupted", e);
    } finally {
      unmute.run();
      System.getProperties().keySet().retainAll(properties.keySet());
      System.getProperties().putAll(properties);
      statics.forEach((field, value) -> Fields.write(field, null, value));
    }
  }

  private void launch(AtomicReference<Throwable> failure) {
    LauncherConfig config =
        LauncherConfig.builder()
            .enableLauncherSessionListenerAutoRegistration(false)
            .enableLauncherDiscoveryListenerAutoRegistration(false)
            .enablePostDiscoveryFilterAutoRegistration(false)
            .enableTestExecutionListenerAutoRegistration(false)
            .build();
    TestExecutionListener listener =
        new TestExecutionListener() {
          @Override
          public void executionSkipped(TestIdentifier test, String reason) {
            failure.compareAndSet(null, new AssertionError("JUnit skipped the rerun: " + reason));
          }

          @Override
          public void executionFinished(TestIdentifier test, TestExecutionResult result) {
            result.getThrowable().ifPresent(error -> failure.compareAndSet(null, error));
          }
        };
    LauncherFactory.create(config).execute(request, listener);
  }

  /** Waits for the thread, and returns why it was interrupted, or null. */
  private static String await(Thread thread, TestServer server) throws InterruptedException {
    for (thread.join(POLL_MS); thread.isAlive(); thread.join(POLL_MS)) {
      JsonElement reason = server.call("explore.poll", Map.of("may_end_early", Exploration.isInTestMethod));
      if (reason.isJsonNull()) {
        continue;
      }
      for (int i = 0; i < INTERRUPTS_MAX && thread.isAlive(); i++) {
        thread.interrupt();
        thread.join(GRACE_MS);
      }
      if (thread.isAlive()) {
        String advice = "Add @Explore(enabled = false), or use `barnabas run --explore`, which ends its process.";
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
      for (Field field : ReflectionSupport.findFields(type, Rerun::isRestored, HierarchyTraversalMode.TOP_DOWN)) {
        values.put(field, ReflectionSupport.tryToReadFieldValue(field, null).toOptional().orElse(null));
      }
    }
    return values;
  }

  private static boolean isRestored(Field field) {
    return ModifierSupport.isStatic(field) && ModifierSupport.isNotFinal(field) && field.trySetAccessible();
  }
}
