package barnabas.junit;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.function.UnaryOperator;

/** Builds the command that replays a fault in one test, from the root folder of a build that may have modules. */
final class ReplayCommand {
  private static final String OPTION_WITH_VALUE =
      "-(P|f|s|gs|t|pl)|--(activate-profiles|file|settings|global-settings|toolchains|projects)";
  private static final String OTHER_OPTION =
      "-[DP].+|-(am|amd|o)|--(also-make.*|offline)|(" + OPTION_WITH_VALUE + ")=.+";
  private static final String OWN_PROPERTY =
      "-D(barnabas\\.(explore|fault).*|(it\\.)?test=.*|maven\\.test\\.(failure|redirect).*|[\\w.]*failIfNo.*)";
  private static final String SECRET_PROPERTY = "(?i)-D.*((pass|pwd|secret|token|key|credential|login)[^=]*=|://.*@).*";
  private static final String TEST_GOAL = "(test-)?compile|test|(.*[:-])?(surefire|failsafe)(-plugin)?:.+";

  private ReplayCommand() {}

  /** Returns the command's words. The test server appends the fault to the last one. */
  static List<String> of(String type, String method, UnaryOperator<String> properties) {
    List<String> words = new ArrayList<>();
    if (Output.isInGradle()) {
      words.addAll(gradle());
      words.addAll(List.of("--rerun", "--tests", type + "." + method)); // or a replay that passed is up to date
    } else {
      words.addAll(maven(type + "#" + method, MavenRun.arguments(), MavenRun.isFailsafe(type), MavenRun.isInModule()));
    }
    for (String name : List.of(ExploreProperties.ROLES, ExploreProperties.FORK)) {
      if (properties.apply(name) != null) {
        words.add("-D" + name + "=" + properties.apply(name));
      }
    }
    words.add("-D" + ExploreProperties.FAULT + "=");
    return words;
  }

  /** Keeps the profiles, properties and modules of the running build, since they decide which tests it has. */
  static List<String> maven(String test, List<String> arguments, boolean isFailsafe, boolean isInModule) {
    List<String> words = new ArrayList<>(List.of("mvn"));
    List<String> options = new ArrayList<>();
    boolean verifies = false;
    for (Iterator<String> rest = arguments.iterator(); rest.hasNext(); ) {
      String word = rest.next();
      if (word.matches("-D|--define") && rest.hasNext()) {
        word = "-D" + rest.next();
      }
      if (word.matches(OPTION_WITH_VALUE) && rest.hasNext()) {
        options.addAll(List.of(word, rest.next()));
      } else if (word.matches(OTHER_OPTION) && !word.matches(OWN_PROPERTY) && !word.matches(SECRET_PROPERTY)) {
        options.add(word);
      } else if (word.matches("(post-)?integration-test|verify|install|deploy")) {
        verifies = true;
      } else if (word.matches(TEST_GOAL)) {
        words.add(word);
      }
    }
    if (isFailsafe && words.stream().anyMatch(goal -> goal.contains("failsafe"))) {
      words.add("failsafe:verify"); // only this goal fails the build
    } else if (verifies || isFailsafe) {
      words.add("verify");
    } else if (words.stream().noneMatch(goal -> goal.matches("test|.*:test.*"))) {
      words.add("test");
    }
    words.addAll(options);
    words.addAll(isFailsafe ? List.of("-Dit.test=" + test, "-Dtest=none") : List.of("-Dtest=" + test));
    if (isFailsafe || isInModule) {
      words.add("-Dsurefire.failIfNoSpecifiedTests=false");
    }
    if (isFailsafe && isInModule) { // Failsafe 3 has renamed it
      words.addAll(List.of("-Dfailsafe.failIfNoSpecifiedTests=false", "-Dit.failIfNoSpecifiedTests=false"));
    }
    if (verifies && !isFailsafe) {
      words.add("-DskipITs");
    }
    return words;
  }

  /** Selects the task of this module alone, since Gradle fails in each module that lacks the test. */
  private static List<String> gradle() {
    Path work = Path.of(System.getProperty("org.gradle.internal.worker.tmpdir", "")); // build/tmp/TASK/work
    String task = work.endsWith("work") ? work.getParent().getFileName().toString() : "test";
    Path module = Path.of("").toAbsolutePath();
    Path root = module;
    while (root != null && !hasSettings(root)) {
      root = root.getParent();
    }
    if (root == null || root.equals(module)) {
      return List.of("gradle", ":" + task);
    }
    return List.of("gradle", "-p", root.relativize(module).toString(), task);
  }

  private static boolean hasSettings(Path folder) {
    return Files.exists(folder.resolve("settings.gradle")) || Files.exists(folder.resolve("settings.gradle.kts"));
  }
}
