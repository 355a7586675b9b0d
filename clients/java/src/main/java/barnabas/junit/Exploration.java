package barnabas.junit;

import com.google.gson.JsonObject;
import java.lang.reflect.Method;
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.Stream;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.TestMethodOrder;
import org.junit.jupiter.api.extension.ExtensionConfigurationException;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.commons.support.AnnotationSupport;
import org.junit.platform.commons.support.HierarchyTraversalMode;

/**
 * Implements {@code -Dbarnabas.explore} and {@code -Dbarnabas.fault}. The test server plans the runs and judges
 * them; this class starts each {@link Rerun} that it asks for, and fails the test with its report.
 */
final class Exploration {
  private static final String EXPLORE = "barnabas.explore";
  private static final String FAULT = "barnabas.fault";
  private static final String PARALLEL = "junit.jupiter.execution.parallel.enabled";
  private static final Set<String> OPTIONS =
      Set.of("kinds", "topics", "clients", "accept", "budget", "timeout", "report");
  private static final ExtensionContext.Namespace NAMESPACE =
      ExtensionContext.Namespace.create(Exploration.class);

  /** The number of the rerun that is under way, or 0. It keeps Spring from using a cached context. */
  static volatile int rerun;

  /** Whether a test method is running, as opposed to its set-up or tear-down. */
  static volatile boolean isInTestMethod;

  private static final AtomicLong BEGAN_NS = new AtomicLong();
  private static final AtomicBoolean HAS_WARNED = new AtomicBoolean();
  private static int reruns;
  private static boolean hasResult; // a fault has hit a request in this JVM, or an exploration has failed

  private Exploration() {}

  /** Starts timing a test with its set-up, unless that has begun. Its time sets the limit of its reruns. */
  static void startClock() {
    BEGAN_NS.compareAndSet(0, System.nanoTime());
  }

  /** Closes a rerun's Spring context when its class ends, which is before a static field's broker closes. */
  static void beforeAll(ExtensionContext context) {
    List<Class<?>> classes = Options.classes(context);
    if (rerun != 0) {
      atEnd(context, () -> discardContext(classes));
    }
  }

  /** Explores a test that has passed, once all other extensions are done with it. */
  static void afterEach(ExtensionContext context) {
    long beganNs = BEGAN_NS.getAndSet(0);
    String fault = context.getConfigurationParameter(FAULT).orElse(null);
    boolean explores = context.getConfigurationParameter(EXPLORE).filter(Exploration::isOn).isPresent();
    if (rerun != 0) {
      return;
    }
    if (fault == null && !explores) {
      warnIfMeant(context);
      return;
    }
    List<Class<?>> classes = Options.classes(context);
    List<Explore> annotations =
        Stream.concat(classes.stream(), Stream.of(context.getRequiredTestMethod()))
            .flatMap(one -> AnnotationSupport.findAnnotation(one, Explore.class).stream())
            .toList();
    if (fault == null && !annotations.stream().allMatch(Explore::enabled)) {
      return;
    }
    if (context.getConfigurationParameter(PARALLEL).map(Boolean::parseBoolean).orElse(false)) {
      throw new ExtensionConfigurationException("Tests are explored one at a time: add -D" + PARALLEL + "=false");
    }
    Map<String, Object> params = params(context, annotations);
    params.put("fault", fault);
    params.put("first_run", beganNs == 0 ? 0 : (System.nanoTime() - beganNs) / 1e9);
    Rerun test;
    try {
      test = new Rerun(context, fault == null);
    } catch (NoClassDefFoundError e) {
      throw new ExtensionConfigurationException(
          "Exploration needs the test dependency org.junit.platform:junit-platform-launcher", e);
    }
    boolean keepsContext = keepsState(context);
    ExtensionContext.Store root = context.getRoot().getStore(NAMESPACE);
    atEnd(
        context,
        () -> {
          if (context.getExecutionException().isEmpty()) {
            if (!keepsContext) {
              discardContext(classes); // frees its ports and its database
            }
            if (fault == null) {
              root.put(EXPLORE, new Fields.Held(null, Exploration::requireResult));
            }
            explore(test, params);
          }
        });
  }

  /** Called for a broker from a builder, whose test may have no extension to explore it. */
  static void warnIfUnseen() {
    if (rerun == 0 && !isInTestMethod && !System.getProperty(EXPLORE, "false").equalsIgnoreCase("false")) {
      Output.warn("a broker from a builder is explored only if its test has @Barnabas and starts it in each run");
    }
  }

  /** Warns once of a property that looks like a request to explore. Other names may be the project's own. */
  private static void warnIfMeant(ExtensionContext context) {
    if (context.getConfigurationParameter(EXPLORE).isPresent() || HAS_WARNED.getAndSet(true)) {
      return;
    }
    System.getProperties().stringPropertyNames().stream()
        .filter(name -> name.matches("(?i)barnabas[._-](ex[pl]|fau).*"))
        .forEach(name -> Output.warn("%s has no effect without -D%s or -D%s".formatted(name, EXPLORE, FAULT)));
  }

  /** Fails the run if it proved nothing, as pytest and `barnabas run` do. */
  private static void requireResult() {
    if (!hasResult) {
      String text =
          "The exploration fails because no fault hit a request. Check its kinds, topics and clients, "
              + "and the lines that say \"not explored\".";
      Output.showInGradle(text);
      throw new AssertionError(text);
    }
  }

  private static boolean isOn(String value) {
    if (!value.matches("(?i)|true|false")) {
      throw new ExtensionConfigurationException(
          "%s must be true or false, not %s; kinds go in %1$s.kinds".formatted(EXPLORE, value));
    }
    return !value.equalsIgnoreCase("false");
  }

  private static void atEnd(ExtensionContext context, Runnable action) {
    context.getStore(NAMESPACE).put(context.getUniqueId(), new Fields.Held(null, action));
  }

  /** Returns whether the class's later tests may rely on the Spring context that this one used. */
  private static boolean keepsState(ExtensionContext context) {
    for (ExtensionContext one = context; one != null; one = one.getParent().orElse(null)) {
      if (one.getTestInstanceLifecycle().orElse(null) == TestInstance.Lifecycle.PER_CLASS) {
        return true;
      }
    }
    return Options.classes(context).stream()
        .anyMatch(
            type ->
                AnnotationSupport.isAnnotated(type, TestMethodOrder.class)
                    || !AnnotationSupport.findAnnotatedMethods(type, BeforeAll.class, HierarchyTraversalMode.TOP_DOWN)
                        .isEmpty());
  }

  private static void discardContext(List<Class<?>> classes) {
    classes.stream().dropWhile(type -> !SpringTests.isSpringTest(type)).forEach(type -> SpringCustomizer.discard(type));
  }

  private static Map<String, Object> params(ExtensionContext context, List<Explore> annotations) {
    for (String name : System.getProperties().stringPropertyNames()) {
      if (name.startsWith(EXPLORE + ".") && !OPTIONS.contains(name.substring(EXPLORE.length() + 1))) {
        throw new ExtensionConfigurationException(
            "%s is unknown; use %s".formatted(name, OPTIONS.stream().sorted().toList()));
      }
    }
    Map<String, Object> params = new HashMap<>();
    List<String> accepted = new ArrayList<>();
    annotations.forEach(one -> accepted.addAll(List.of(one.accept())));
    params.put("accept", accepted);
    for (String option : OPTIONS) {
      String value = context.getConfigurationParameter(EXPLORE + "." + option).orElse("").strip();
      if (value.isEmpty()) {
        continue;
      }
      switch (option) {
        // A fault has commas of its own, each before a KEY=VALUE.
        case "accept" -> accepted.addAll(List.of(value.split("\\s*,\\s*(?!\\s*\\w+=)")));
        case "topics", "clients" -> params.put(option, value.split("\\s*,\\s*"));
        case "budget", "timeout" -> params.put(option, value.matches("\\d+(\\.\\d+)?") ? new BigDecimal(value) : value);
        case "report" -> params.put(option, value.replace("%p", Long.toString(ProcessHandle.current().pid())));
        default -> params.put(option, value);
      }
    }
    String type = context.getRequiredTestClass().getName();
    Method method = context.getRequiredTestMethod();
    boolean isInvocation = context.getParent().flatMap(ExtensionContext::getTestMethod).isPresent();
    params.put("test", type + "." + method.getName() + (isInvocation ? " " + context.getDisplayName() : ""));
    String property = "-D" + FAULT + "=";
    params.put(
        "replay",
        Output.isInGradle()
            ? List.of("gradle", "test", "--tests", type + "." + method.getName(), property)
            : List.of("mvn", "test", "-Dtest=" + type + "#" + method.getName(), property));
    return params;
  }

  private static void explore(Rerun test, Map<String, Object> params) {
    TestServer server = TestServer.shared();
    Output.show("explore: " + params.get("test"));
    JsonObject step = server.call("explore.start", params).getAsJsonObject();
    try {
      while (true) {
        TestServer.stream(step.get("lines")).forEach(line -> Output.show("explore: " + line.getAsString()));
        if (step.get("is_done").getAsBoolean()) {
          break;
        }
        rerun = ++reruns;
        step = server.call("explore.next", test.run(server)).getAsJsonObject();
      }
    } finally {
      rerun = 0;
      boolean interrupted = Thread.interrupted();
      server.call("explore.cancel", Map.of());
      if (interrupted) {
        Thread.currentThread().interrupt();
      }
    }
    hasResult |= step.get("tried").getAsInt() > 0 || !step.get("failure").isJsonNull();
    if (!step.get("failure").isJsonNull()) {
      AssertionError failure = new AssertionError(step.get("failure").getAsString());
      failure.setStackTrace(new StackTraceElement[] {test.frame()});
      Output.showInGradle(params.get("test") + ": " + failure.getMessage());
      throw failure;
    }
  }
}
