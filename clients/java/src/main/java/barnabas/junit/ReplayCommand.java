package barnabas.junit;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.function.UnaryOperator;

/** Builds the command that replays a fault in one test, from the root folder of a build that may have modules. */
final class ReplayCommand {
  private ReplayCommand() {}

  /** Returns the command's words. The test server appends the fault to the last one. */
  static List<String> of(String type, String method, UnaryOperator<String> properties) {
    List<String> words = new ArrayList<>();
    if (Output.isInGradle()) {
      words.addAll(gradle());
      words.addAll(List.of("--tests", type + "." + method));
    } else {
      words.addAll(List.of("mvn", "test", "-Dtest=" + type + "#" + method, "-Dsurefire.failIfNoSpecifiedTests=false"));
    }
    for (String name : List.of(ExploreProperties.ROLES, ExploreProperties.FORK)) {
      if (properties.apply(name) != null) {
        words.add("-D" + name + "=" + properties.apply(name));
      }
    }
    words.add("-D" + ExploreProperties.FAULT + "=");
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
