package barnabas.junit;

import java.util.concurrent.atomic.AtomicReference;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.EngineFilter;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherConfig;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/** Runs one test with a launcher of its own, so that its class starts afresh and the build tool does not see it. */
final class RerunLauncher {
  private RerunLauncher() {}

  /**
   * Runs the test, and stores its first failure.
   *
   * @param isAlone whether the JVM has no other launcher, so that the project's listeners have yet to set it up
   */
  static void launch(Rerun.Request test, boolean isAlone, AtomicReference<Throwable> failure) {
    var request =
        LauncherDiscoveryRequestBuilder.request()
            .selectors(DiscoverySelectors.selectUniqueId(test.id()))
            .filters(EngineFilter.includeEngines(Rerun.ENGINE))
            .configurationParameters(test.parameters())
            .build();
    TestExecutionListener listener =
        new TestExecutionListener() {
          @Override
          public void executionSkipped(TestIdentifier test, String reason) {
            failure.compareAndSet(null, new AssertionError("JUnit skipped the rerun: " + reason));
          }

          @Override
          public void executionFinished(TestIdentifier test, TestExecutionResult result) {
            result.getThrowable().ifPresent(error -> failure.compareAndSet(null, error));
          }
        };
    var launcher = isAlone ? LauncherFactory.create() : LauncherFactory.create(withoutListeners());
    launcher.execute(request, listener);
  }

  private static LauncherConfig withoutListeners() {
    var config = LauncherConfig.builder().enableTestExecutionListenerAutoRegistration(false);
    try {
      config.enablePostDiscoveryFilterAutoRegistration(false);
      config.enableLauncherDiscoveryListenerAutoRegistration(false);
      config.enableLauncherSessionListenerAutoRegistration(false);
    } catch (NoSuchMethodError e) {
      // Surefire 2.22 brings launcher 1.3. The calls are ordered by age, and a launcher loads only the kinds it has.
    }
    return config.build();
  }
}
