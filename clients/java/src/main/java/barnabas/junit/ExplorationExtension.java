package barnabas.junit;

import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.UnaryOperator;
import java.util.stream.Collectors;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.AfterTestExecutionCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.BeforeTestExecutionCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * Finds the tests that use a broker, and chooses when to explore each. It is public only for JUnit's service loader.
 *
 * <p>A rerun sets up and tears down the test's class, so it must wait until no other test needs what that would
 * stop. A test is therefore explored at its own end, at the end of its class if that has {@link ClassState}, or
 * at the end of the run if tests run in parallel. JUnit closes a context's store last and in reverse order, so
 * an entry made early runs after all other extensions are done.
 */
public final class ExplorationExtension
    implements BeforeAllCallback,
        BeforeEachCallback,
        BeforeTestExecutionCallback,
        AfterTestExecutionCallback,
        AfterEachCallback,
        AfterAllCallback {

  private static final ExtensionContext.Namespace NAMESPACE =
      ExtensionContext.Namespace.create(ExplorationExtension.class);

  /** The end of a test or an exploration. What follows, such as the set-up of a class, counts for the next test. */
  private record Mark(long timeNs, OpenBrokers.Usage usage) {}

  private record Waiting(List<Exploration> explorations) {}

  private static volatile Mark latest = new Mark(System.nanoTime(), new OpenBrokers.Usage(0, Map.of()));

  /** JUnit calls this constructor. */
  public ExplorationExtension() {
    if (ExploreProperties.isRequested(System::getProperty)) {
      prepareJvm(); // before a test's class is initialized
    }
  }

  private static void prepareJvm() {
    ForkedRerun.captureProperties();
    Relay.open();
  }

  static UnaryOperator<String> properties(ExtensionContext context) {
    return name -> context.getConfigurationParameter(name).orElse(null);
  }

  private static boolean isFirstRun(ExtensionContext context) {
    return Rerun.number() == 0 && ExploreProperties.isRequested(properties(context));
  }

  @Override
  public void beforeAll(ExtensionContext context) {
    if (isFirstRun(context)) {
      waiting(context);
    }
  }

  @Override
  public void beforeEach(ExtensionContext context) {
    if (isFirstRun(context)) {
      waiting(context);
      context.getStore(NAMESPACE).put(Mark.class, latest);
    } else if (Rerun.number() == 0) {
      ExploreProperties.warnIfMeant(properties(context));
    }
  }

  @Override
  public void beforeTestExecution(ExtensionContext context) {
    Rerun.beginBody();
  }

  @Override
  public void afterTestExecution(ExtensionContext context) {
    Rerun.endBody();
  }

  @Override
  public void afterEach(ExtensionContext context) {
    if (!(context.getStore(NAMESPACE).get(Mark.class) instanceof Mark before)) {
      return;
    }
    Mark after = mark();
    Set<Integer> brokers = after.usage.since(before.usage);
    if (brokers.isEmpty() && !BarnabasExtension.appliesTo(context)) {
      return;
    }
    ExplorationResult.noteTest();
    Exploration exploration = new Exploration(context, brokers, (after.timeNs - before.timeNs) / 1e9);
    waiting(scopeOf(context)).add(exploration);
  }

  // Spring's contexts close here, while the class's containers and brokers still serve their clients.
  @Override
  public void afterAll(ExtensionContext context) {
    if (Rerun.number() != 0) {
      SpringTests.discardContexts(Options.classes(context));
    } else if (isFirstRun(context)) {
      waiting(context).stream().filter(Exploration::isDue).forEach(Exploration::closeFirstRun);
      if (context.getExecutionException().isPresent()) {
        ExplorationResult.noteTest();
      }
    }
  }

  private static Mark mark() {
    Mark mark = new Mark(System.nanoTime(), OpenBrokers.usage());
    latest = mark;
    return mark;
  }

  private static ExtensionContext scopeOf(ExtensionContext test) {
    if (Boolean.parseBoolean(properties(test).apply(Rerun.PARALLEL))) {
      return test.getRoot();
    }
    if (!ClassState.isShared(test)) {
      return test;
    }
    ExtensionContext outermost = test;
    while (outermost.getParent().flatMap(ExtensionContext::getTestClass).isPresent()) {
      outermost = outermost.getParent().orElseThrow();
    }
    return outermost;
  }

  /** Returns the explorations that run when a context ends. */
  private static synchronized List<Exploration> waiting(ExtensionContext scope) {
    ExtensionContext.Store store = scope.getStore(NAMESPACE);
    if (store.get(scope.getUniqueId()) instanceof Waiting known) {
      return known.explorations;
    }
    List<Exploration> explorations = new CopyOnWriteArrayList<>();
    Runnable atEnd;
    if (scope.getParent().isEmpty()) {
      prepareJvm();
      atEnd = () -> ExplorationResult.atEndOfRun(() -> finishRun(explorations));
    } else {
      waiting(scope.getRoot());
      atEnd = () -> exploreAll(explorations);
    }
    store.put(scope.getUniqueId(), new Waiting(explorations));
    store.put(Waiting.class, new Fields.Held(null, atEnd));
    return explorations;
  }

  private static void finishRun(List<Exploration> explorations) {
    exploreAll(explorations);
    ExplorationResult.require();
  }

  private static void exploreAll(List<Exploration> explorations) {
    if (explorations.isEmpty()) {
      return;
    }
    List<AssertionError> failures;
    try {
      failures = explorations.stream().flatMap(exploration -> exploration.run().stream()).toList();
    } finally {
      mark();
    }
    if (!failures.isEmpty()) {
      var all = new AssertionError(failures.stream().map(Throwable::getMessage).collect(Collectors.joining("\n\n")));
      all.setStackTrace(failures.get(0).getStackTrace());
      Output.showInGradle(all.getMessage());
      throw all;
    }
  }
}
