package barnabas.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.FilterOutputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.util.Collection;
import java.util.List;

/** Puts reports and warnings where the user of a build tool or IDE sees them. */
final class Output {
  // Gradle's console shows neither System.err nor suppressed exceptions, but it does show what the
  // process writes to its own standard error.
  private static final PrintStream GRADLE_CONSOLE =
      System.getProperty("org.gradle.test.worker") == null
          ? null
          : new PrintStream(new FileOutputStream(FileDescriptor.err), true, UTF_8);

  /** Shown below the test's own exception, without a stack trace. */
  private static final class Report extends Exception {
    private static final long serialVersionUID = 1L;

    Report(String text) {
      super(text, null, false, false);
    }
  }

  /** Drops what is written during a rerun. A logger may keep this stream, so later it passes all on. */
  private static final class Muted extends FilterOutputStream {
    Muted(PrintStream original) {
      super(original);
    }

    @Override
    public void write(int data) throws IOException {
      write(new byte[] {(byte) data}, 0, 1);
    }

    @Override
    public void write(byte[] data, int offset, int length) throws IOException {
      if (!isMuted) {
        out.write(data, offset, length);
      }
    }
  }

  private static volatile boolean isMuted;

  private Output() {}

  static boolean isInGradle() {
    return GRADLE_CONSOLE != null;
  }

  static boolean isMuted() {
    return isMuted;
  }

  /** Drops the standard output and error until the result is run. */
  static Runnable mute() {
    PrintStream out = System.out;
    PrintStream err = System.err;
    System.setOut(new PrintStream(new Muted(out), true));
    System.setErr(new PrintStream(new Muted(err), true));
    isMuted = true;
    return () -> {
      isMuted = false;
      System.setOut(out);
      System.setErr(err);
    };
  }

  static void show(String text) {
    System.out.println(text);
    showInGradle(text);
  }

  static void showInGradle(String text) {
    if (GRADLE_CONSOLE != null && !isMuted) {
      GRADLE_CONSOLE.println(text);
    }
  }

  /** Writes to the process's own standard error, since a build tool no longer reads System.err at exit. */
  static void showAtExit(String text) {
    new PrintStream(new FileOutputStream(FileDescriptor.err), true, UTF_8).println(text);
  }

  static void warn(String text) {
    System.getLogger(TestBroker.class.getName()).log(System.Logger.Level.WARNING, text);
    showInGradle("barnabas: warning: " + text);
  }

  /** Attaches the report of each broker to the failure of a test. */
  static void addReports(String test, Throwable failure, Collection<TestBroker> brokers) {
    boolean interrupted = Thread.interrupted();
    for (TestBroker broker : brokers) {
      String text;
      try {
        text = broker.report();
      } catch (BarnabasException e) {
        text = "no report: " + e.getMessage();
      }
      Report report = new Report("\n" + text);
      failure.addSuppressed(report);
      // An exception can turn suppression off.
      if (GRADLE_CONSOLE != null || !List.of(failure.getSuppressed()).contains(report)) {
        PrintStream console = GRADLE_CONSOLE != null ? GRADLE_CONSOLE : System.err;
        console.println("Barnabas report for " + test + ":\n" + text);
      }
    }
    if (interrupted) {
      Thread.currentThread().interrupt();
    }
  }
}
