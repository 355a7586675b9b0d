package barnabas.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.reflect.TypeToken;
import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.management.ManagementFactory;
import java.net.URISyntaxException;
import java.nio.charset.Charset;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;

/**
 * Runs a {@link Rerun} in a new JVM with this one's options and class path. Static fields and singleton containers
 * start afresh there. Its brokers come from this JVM's test server, through the {@link Relay}.
 */
final class ForkedRerun {
  // These hold a port or belong to the build tool's worker.
  private static final Pattern NOT_INHERITED =
      Pattern.compile(
          "(-agentlib:jdwp|-Xrunjdwp|-javaagent:.*idea_rt|-Dcom\\.sun\\.management|-Djava\\.security\\.manager=worker"
              + "|-Dorg\\.gradle\\.test\\.worker|-Djava\\.class\\.path|-Dsun\\.java\\.).*");
  // A build tool may add these itself, outside java.class.path.
  private static final List<String> JUNIT_CLASSES =
      List.of(
          "org.junit.platform.launcher.Launcher",
          "org.junit.platform.engine.TestEngine",
          "org.junit.jupiter.engine.JupiterTestEngine");
  private static final int EXIT_WAIT_SECONDS = 30;
  private static final int OUTPUT_CHARS_MAX = 8192;

  private static Map<String, String> properties;

  private ForkedRerun() {}

  /** Keeps the system properties as the build set them, before tests add the addresses of their servers. */
  static synchronized void captureProperties() {
    if (properties == null) {
      properties = new TreeMap<>();
      System.getProperties().stringPropertyNames().forEach(name -> properties.put(name, System.getProperty(name)));
    }
  }

  /** Takes a {@link Rerun.Request} as JSON, and the file for its result. */
  public static void main(String[] arguments) {
    try {
      var request = TestServer.JSON.fromJson(arguments[0], Rerun.Request.class);
      Relay.open();
      Map<String, String> ending = new Rerun(request, List.of()).runAlone(TestServer.shared());
      Files.writeString(Path.of(arguments[1]), TestServer.JSON.toJson(ending));
    } catch (IOException | RuntimeException | Error e) {
      e.printStackTrace();
      System.exit(1);
    }
    System.exit(0);
  }

  /** Returns the parameters of explore.next. */
  static Map<String, String> run(Rerun.Request request, TestServer server) {
    Path options = Relay.open().resolveSibling("options");
    Path result = options.resolveSibling("result");
    int startedBefore = OpenBrokers.started();
    try {
      List<String> lines = arguments(request, result).stream().map(ForkedRerun::quote).toList();
      Files.write(options, String.join("\n", lines).getBytes(Charset.forName(System.getProperty("native.encoding"))));
      String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
      var builder = new ProcessBuilder(java, "@" + options).redirectErrorStream(true);
      // The JVM's input arguments already include these.
      builder.environment().keySet().removeAll(List.of("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"));
      Process jvm = builder.start();
      StringBuffer tail = new StringBuffer();
      Thread reader = TestServer.startDaemon(() -> readOutput(jvm, tail, request.isQuiet()));
      String ended = await(jvm, result, server);
      reader.join(1000);
      if (!Files.exists(result)) {
        return Map.of("failure", ended, "details", ended + tail);
      }
      return TestServer.JSON.fromJson(Files.readString(result), new TypeToken<Map<String, String>>() {});
    } catch (IOException e) {
      throw new UncheckedIOException("cannot start a JVM for a rerun", e);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new BarnabasException("InterruptedError", "the exploration was interrupted", e);
    } finally {
      options.toFile().delete();
      result.toFile().delete();
      OpenBrokers.startedAfter(startedBefore).forEach(broker -> broker.send("close", Map.of()));
    }
  }

  /** Waits for the JVM, kills it if it outlasts its result or the time limit, and returns why it ended. */
  private static String await(Process jvm, Path result, TestServer server) throws InterruptedException {
    try {
      while (!jvm.waitFor(1, TimeUnit.SECONDS)) {
        var reason = server.call("explore.poll", Map.of("may_end_early", false));
        if (Files.exists(result) || !reason.isJsonNull()) {
          jvm.waitFor(EXIT_WAIT_SECONDS, TimeUnit.SECONDS);
          return reason.isJsonNull() ? "it finished" : reason.getAsString();
        }
      }
      return "its JVM exited with code " + jvm.exitValue();
    } finally {
      if (jvm.isAlive()) {
        jvm.descendants().forEach(ProcessHandle::destroyForcibly);
        jvm.destroyForcibly().waitFor();
      }
    }
  }

  private static void readOutput(Process jvm, StringBuffer tail, boolean isQuiet) {
    try (BufferedReader lines = jvm.inputReader(UTF_8)) {
      for (String line; (line = lines.readLine()) != null; ) {
        tail.append('\n').append(line).delete(0, Math.max(0, tail.length() - OUTPUT_CHARS_MAX));
        if (!isQuiet) {
          System.out.println(line);
        }
      }
    } catch (IOException e) {
      tail.append('\n').append(e);
    }
  }

  private static List<String> arguments(Rerun.Request request, Path result) {
    List<String> arguments = new ArrayList<>(List.of("-XX:TieredStopAtLevel=1")); // it lives for one test
    arguments.addAll(ManagementFactory.getRuntimeMXBean().getInputArguments());
    properties.forEach((name, value) -> arguments.add("-D" + name + "=" + value));
    arguments.removeIf(NOT_INHERITED.asMatchPredicate());
    // Quarkus keeps this JVM's application, and so its ports, until all tests have run.
    for (String port : List.of("http.test-port", "http.test-ssl-port", "management.test-port")) {
      arguments.add("-Dquarkus." + port + "=0");
    }
    arguments.add("-D" + Relay.PROPERTY + "=" + Relay.open());
    arguments.addAll(List.of("-cp", classPath(), ForkedRerun.class.getName()));
    arguments.addAll(List.of(TestServer.JSON.toJson(request), result.toString()));
    return arguments;
  }

  private static String classPath() {
    Set<String> entries = new LinkedHashSet<>();
    for (String name : List.of("surefire.test.class.path", "java.class.path")) {
      entries.addAll(List.of(properties.getOrDefault(name, "").split(File.pathSeparator)));
    }
    for (String name : JUNIT_CLASSES) {
      try {
        entries.add(Path.of(Class.forName(name).getProtectionDomain().getCodeSource().getLocation().toURI()).toString());
      } catch (ClassNotFoundException | URISyntaxException e) {
        throw Rerun.unusableLauncher(e);
      }
    }
    entries.remove("");
    return String.join(File.pathSeparator, entries);
  }

  /** Quotes an argument for the launcher's argument file, which has no limit on its length. */
  private static String quote(String argument) {
    return '"' + argument.replace("\\", "\\\\").replace("\"", "\\\"").replace("\n", "\\n").replace("\r", "\\r") + '"';
  }
}
