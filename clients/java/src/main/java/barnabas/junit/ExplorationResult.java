package barnabas.junit;

import java.util.LinkedHashSet;
import java.util.Set;

/** Fails a JVM that was asked to explore, started a broker and proved nothing. It loads without JUnit. */
final class ExplorationResult {
  private static final String UNSEEN =
      "The exploration fails because this JVM started a broker and explored no test. It explores tests of JUnit "
          + "Jupiter. Where the build turns off the autodetection of extensions, a test also needs @Explore. "
          + "For JUnit 4, TestNG and other runners, put `barnabas run --explore --` before the test command, "
          + "in place of the property.";
  private static final String NOT_REPLAYED =
      "The replay fails because its test did not run with a broker. Use the goal, profiles, tags and environment "
          + "of the build that explored it.";

  private static final Set<String> TESTS_WITHOUT_HITS = new LinkedHashSet<>();
  private static boolean isGuarded;
  private static boolean hasStartedBroker;
  private static boolean hasSeenTest;
  private static boolean hasResult;
  private static boolean hasIgnoredFailure;

  private ExplorationResult() {}

  /** Called when a broker starts. Without JUnit Jupiter, the exit code is the only way to fail a build. */
  static synchronized void guardExit() {
    hasStartedBroker = true;
    addExitHook();
  }

  /** Maven succeeds if a tag or a condition excludes the test that its command names. */
  static synchronized void guardReplay() {
    if (System.getProperty(ExploreProperties.FAULT) != null && Relay.UPSTREAM == null && MavenRun.isForNamedMethod()) {
      addExitHook();
    }
  }

  private static void addExitHook() {
    if (!isGuarded && ExploreProperties.isRequested(System::getProperty)) {
      isGuarded = true;
      Runtime.getRuntime().addShutdownHook(new Thread(ExplorationResult::setExitCode));
    }
  }

  private static synchronized void setExitCode() {
    if (!hasSeenTest) {
      Output.showAtExit(hasStartedBroker ? UNSEEN : NOT_REPLAYED);
    }
    if (!hasSeenTest || hasIgnoredFailure) {
      Runtime.getRuntime().halt(1);
    }
  }

  /** Returns whether this is Surefire before 3.0.0-M5, which hides what happens outside a test class. */
  private static boolean isInOldSurefire() {
    return ClassLoader.getSystemResource("org/apache/maven/surefire/providerapi/SurefireProvider.class") != null;
  }

  /** Says why the JVM will fail, while the build tool still shows its output. */
  static synchronized void announce() {
    if (isGuarded && !hasSeenTest && isInOldSurefire()) {
      Output.show(hasStartedBroker ? UNSEEN : NOT_REPLAYED);
    }
  }

  /** Runs a step after the last test class, and sees that its failure fails the build. */
  static void atEndOfRun(Runnable step) {
    try {
      step.run();
    } catch (AssertionError | RuntimeException e) {
      if (isInOldSurefire()) {
        Output.show(e.getMessage() + "\nThis Surefire is too old to report that failure, so the JVM exits with 1.");
        synchronized (ExplorationResult.class) {
          hasIgnoredFailure = true;
        }
      }
      throw e;
    }
  }

  /** Notes a test with a broker. It is explored, or exempt, or has failed the build itself. */
  static synchronized void noteTest() {
    hasSeenTest = true;
  }

  /** Notes an exploration, which has a result if a fault has hit a request or it has failed. */
  static synchronized void noteExploration(String test, boolean isResult) {
    hasResult |= isResult;
    if (!isResult) {
      TESTS_WITHOUT_HITS.add(test);
    }
  }

  static synchronized void require() {
    if (!hasResult && !TESTS_WITHOUT_HITS.isEmpty()) {
      String text =
          "The exploration fails because no fault hit a request in %s. ".formatted(TESTS_WITHOUT_HITS)
              + "Check its kinds, topics and clients, and the lines that say \"not explored\".";
      TESTS_WITHOUT_HITS.clear();
      Output.showInGradle(text);
      throw new AssertionError(text);
    }
  }
}
