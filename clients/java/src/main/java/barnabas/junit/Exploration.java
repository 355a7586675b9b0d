package barnabas.junit;

import com.google.gson.JsonObject;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.atomic.DoubleAccumulator;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import java.util.stream.Stream;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.commons.support.AnnotationSupport;

/**
 * Explores one test, or replays a fault in it. The test server plans the runs and judges them. This class starts
 * each run: as a {@link Rerun} where this JVM can start the test afresh, and else as a {@link ForkedRerun}.
 */
final class Exploration {
  // A test with a cached context is quick, but its reruns need as long as the test that loaded the context.
  private static final DoubleAccumulator SLOWEST_SECONDS = new DoubleAccumulator(Math::max, 0);
  private static final int JVM_STARTUP_SECONDS = 30;

  private final ExtensionContext context;
  private final List<Class<?>> classes;
  private final Set<Integer> brokers;
  private final Map<String, Object> params;
  private final String name;
  private final String fork;
  private final boolean isReplay;
  private final boolean isExempt;

  Exploration(ExtensionContext context, Set<Integer> brokers, double firstRunSeconds) {
    this.context = context;
    this.brokers = brokers;
    classes = Options.classes(context);
    SLOWEST_SECONDS.accumulate(firstRunSeconds);
    List<Explore> annotations =
        Stream.concat(classes.stream(), Stream.of(context.getRequiredTestMethod()))
            .flatMap(element -> AnnotationSupport.findAnnotation(element, Explore.class).stream())
            .toList();
    UnaryOperator<String> properties = ExplorationExtension.properties(context);
    fork = properties.apply(ExploreProperties.FORK);
    isReplay = properties.apply(ExploreProperties.FAULT) != null;
    isExempt = !isReplay && !annotations.stream().allMatch(Explore::enabled);

    String type = context.getRequiredTestClass().getName();
    String method = context.getRequiredTestMethod().getName();
    boolean isInvocation = context.getParent().flatMap(ExtensionContext::getTestMethod).isPresent();
    name = type + "." + method + (isInvocation ? " " + context.getDisplayName() : "");
    params = ExploreProperties.params(properties, annotations);
    params.put("test", name);
    params.put("replay", ReplayCommand.of(type, method, properties));
  }

  boolean isDue() {
    return !isExempt && context.getExecutionException().isEmpty();
  }

  /** Frees the ports and the database of the test's Spring context, unless other classes share that database. */
  void closeFirstRun() {
    if (!ClassState.hasSingleton(classes)) {
      SpringTests.discardContexts(classes);
    }
  }

  /** Returns the findings, or why the test cannot be explored, as the test's failure. */
  Optional<AssertionError> run() {
    Output.show("explore: " + name);
    if (!isDue()) {
      Output.show("explore: not explored: " + (isExempt ? "it has @Explore(enabled = false)" : "it did not pass"));
      return Optional.empty();
    }
    closeFirstRun();
    JsonObject result = explore(TestServer.shared());
    boolean hasFailed = !result.get("failure").isJsonNull();
    ExplorationResult.noteExploration(name, isReplay || hasFailed || result.get("tried").getAsInt() > 0);
    if (!hasFailed) {
      return Optional.empty();
    }
    AssertionError failure = new AssertionError(name + ": " + result.get("failure").getAsString());
    // Build tools and IDEs locate a failure by this frame.
    StackTraceElement frame =
        new StackTraceElement(
            context.getRequiredTestClass().getName(), context.getRequiredTestMethod().getName(), null, -1);
    failure.setStackTrace(new StackTraceElement[] {frame});
    return Optional.of(failure);
  }

  /** Returns the server's last step. */
  private JsonObject explore(TestServer server) {
    Rerun.Request request = Rerun.Request.of(context, !isReplay);
    try {
      String reason = reasonToFork();
      if (reason == null) {
        Supplier<Map<String, String>> rerun = () -> new Rerun(request, classes).run(server);
        start(server, 0);
        int startedBefore = OpenBrokers.started();
        Map<String, String> ending = rerun.get();
        if (ending.containsKey("failure")) {
          reason = "a second run in this JVM failed: " + ending.get("failure");
        } else if (OpenBrokers.started() == startedBefore && !brokers.isEmpty()) {
          reason = "a second run in this JVM started no broker";
        }
        if (reason == null || fork != null) {
          return finish(server, ending, rerun);
        }
      }
      Output.show("explore: each run gets a new JVM, because " + reason);
      Supplier<Map<String, String>> forked = () -> ForkedRerun.run(request, server);
      start(server, JVM_STARTUP_SECONDS);
      return finish(server, forked.get(), forked);
    } finally {
      boolean interrupted = Thread.interrupted();
      server.call("explore.cancel", Map.of());
      if (interrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }

  private String reasonToFork() {
    if (fork != null) {
      return fork.equalsIgnoreCase("false") ? null : ExploreProperties.FORK + " is set";
    }
    if (OpenBrokers.isAnyKept(brokers)) {
      return "its broker stays open for other tests";
    }
    return ClassState.hasRunningContainer(classes) ? "a static container stays open for other tests" : null;
  }

  /** Begins the exploration, whose first step is always a run without a fault. */
  private void start(TestServer server, int startupSeconds) {
    params.put("first_run", SLOWEST_SECONDS.get() + startupSeconds);
    step(server, "explore.start", params);
  }

  private static JsonObject finish(
      TestServer server, Map<String, String> firstEnding, Supplier<Map<String, String>> rerun) {
    JsonObject step = step(server, "explore.next", firstEnding);
    while (!step.get("is_done").getAsBoolean()) {
      step = step(server, "explore.next", rerun.get());
    }
    return step;
  }

  private static JsonObject step(TestServer server, String method, Map<String, ?> params) {
    JsonObject step = server.call(method, params).getAsJsonObject();
    TestServer.stream(step.get("lines")).forEach(line -> Output.show("explore: " + line.getAsString()));
    return step;
  }
}
