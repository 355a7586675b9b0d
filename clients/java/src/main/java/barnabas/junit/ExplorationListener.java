package barnabas.junit;

import java.util.List;
import java.util.ServiceLoader;
import org.junit.jupiter.api.extension.Extension;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestPlan;

/**
 * Has JUnit apply {@link ExplorationExtension} to every test while exploring. It is public only for JUnit's
 * service loader, which always loads listeners but loads extensions only on request.
 */
public final class ExplorationListener implements TestExecutionListener {
  static final String AUTODETECTION = "junit.jupiter.extensions.autodetection.";

  /** JUnit calls this constructor. */
  public ExplorationListener() {
    ExplorationResult.guardReplay(); // no test plan starts if tags exclude the test
  }

  @Override
  public void testPlanExecutionStarted(TestPlan plan) {
    if (!ExploreProperties.isRequested(name -> property(plan, name)) || !hasClass("org.junit.jupiter.api.Test")) {
      return;
    }
    if (!Boolean.parseBoolean(property(plan, AUTODETECTION + "enabled"))) {
      System.setProperty(AUTODETECTION + "enabled", "true");
      System.setProperty(AUTODETECTION + "include", ExplorationExtension.class.getName());
      warnOfOtherExtensions();
    }
  }

  @Override
  public void testPlanExecutionFinished(TestPlan plan) {
    ExplorationResult.announce();
  }

  private static String property(TestPlan plan, String name) {
    try {
      return plan.getConfigurationParameters().get(name).orElse(null);
    } catch (NoSuchMethodError e) { // a launcher before 1.8
      return System.getProperty(name);
    }
  }

  private static boolean hasClass(String name) {
    return ExplorationListener.class.getClassLoader().getResource(name.replace('.', '/') + ".class") != null;
  }

  private static void warnOfOtherExtensions() {
    if (hasClass("org.junit.jupiter.api.extension.PreInterruptCallback")) {
      return; // JUnit 5.12 or later, which loads only the included extension
    }
    List<String> others =
        ServiceLoader.load(Extension.class).stream()
            .map(provider -> provider.type().getName())
            .filter(name -> !name.equals(ExplorationExtension.class.getName()))
            .toList();
    if (!others.isEmpty()) {
      Output.warn("with JUnit before 5.12, exploration also turns on the extensions " + others);
    }
  }
}
