package barnabas.junit;

import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Objects;
import java.util.Properties;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** Finds out how Maven has started this JVM. It loads without JUnit. */
final class MavenRun {
  private static final String LAUNCHER = "org.codehaus.plexus.classworlds.launcher.Launcher";
  private static final Pattern FORK = Pattern.compile("(?:\\.jar|ForkedBooter) (.+) \\S+jvmRun\\d+ (\\S+)");

  private MavenRun() {}

  /** Returns the arguments of mvn, or none if they are unknown. */
  static List<String> arguments() {
    return Stream.iterate(ProcessHandle.current(), Objects::nonNull, process -> process.parent().orElse(null))
        .map(process -> List.of(process.info().arguments().orElse(new String[0])))
        .filter(words -> words.contains(LAUNCHER))
        .map(words -> words.subList(words.indexOf(LAUNCHER) + 1, words.size()))
        .findFirst()
        .orElseGet(MavenRun::exportedArguments);
  }

  /** Maven's scripts export the arguments too, but without their quotes. */
  private static List<String> exportedArguments() {
    String line = System.getenv().getOrDefault("MAVEN_CMD_LINE_ARGS", "").strip();
    return line.isEmpty() ? List.of() : List.of(line.split("\\s+"));
  }

  /** Returns whether Surefire or Failsafe has forked this JVM for a named test method. */
  static boolean isForNamedMethod() {
    return fork().find() && (System.getProperty("test", "") + System.getProperty("it.test", "")).contains("#");
  }

  /** The two plugins fork alike. They differ in their folder for reports, and in the names of their tests. */
  static boolean isFailsafe(String testClass) {
    String reports = reportsFolder();
    if (reports.contains("failsafe") || reports.contains("surefire")) {
      return reports.contains("failsafe");
    }
    return testClass.matches("(.*\\.)?(IT[A-Z]\\w*|\\w*IT|\\w*ITCase)(\\$.*)?");
  }

  private static String reportsFolder() {
    Matcher fork = fork();
    if (!fork.find()) {
      return "";
    }
    try (InputStream file = Files.newInputStream(Path.of(fork.group(1), fork.group(2)))) {
      Properties settings = new Properties();
      settings.load(file);
      return Path.of(settings.getProperty("reportsDirectory", "")).getFileName().toString();
    } catch (IOException e) {
      return "";
    }
  }

  private static Matcher fork() {
    return FORK.matcher(System.getProperty("sun.java.command", ""));
  }

  static boolean isInModule() {
    return Stream.iterate(Path.of("").toAbsolutePath().getParent(), Objects::nonNull, Path::getParent)
        .anyMatch(folder -> Files.exists(folder.resolve("pom.xml")));
  }
}
