package barnabas.junit;

import static barnabas.junit.TestBrokerTest.assertContains;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.PrintWriter;
import java.io.StringWriter;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.Timeout;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;

/** Runs the static classes here as a user's tests. */
class BarnabasExtensionTest {
  static final List<TestBroker> seen = new ArrayList<>();

  /** Returns the stack traces of the failures. */
  static String run(int successes, Class<?>... classes) {
    seen.clear();
    var selectors = Arrays.stream(classes).map(DiscoverySelectors::selectClass).toList();
    var listener = new SummaryGeneratingListener();
    var request = LauncherDiscoveryRequestBuilder.request().selectors(selectors).build();
    LauncherFactory.create().execute(request, listener);
    StringWriter traces = new StringWriter();
    for (var failure : listener.getSummary().getFailures()) {
      failure.getException().printStackTrace(new PrintWriter(traces));
    }
    assertEquals(successes, listener.getSummary().getTestsSucceededCount(), traces::toString);
    assertTrue(seen.stream().allMatch(TestBroker::isClosed));
    return traces.toString();
  }

  @Barnabas(topics = "a", config = "num.partitions=2")
  static class Fresh {
    TestBroker field;

    @BeforeEach
    void seed(TestBroker kafka) {
      seen.add(kafka);
      kafka.produce("a", NewRecord.of(null, "x").partition(1));
    }

    @Nested
    class Inner {
      @RepeatedTest(2)
      void passes(TestBroker kafka) {
        assertSame(field, kafka);
        assertEquals(List.of("x"), kafka.values("a"));
      }
    }
  }

  @Test
  void eachTestGetsAFreshBrokerFromOneServer() {
    assertEquals("", run(2, Fresh.class));
    assertNotSame(seen.get(0), seen.get(1));
    assertSame(seen.get(0).server, seen.get(1).server);
  }

  @Barnabas
  abstract static class Base {
    static TestBroker kafka;

    Base() {
      seen.add(kafka);
    }

    @Test
    void leavesAnOutage() {
      kafka.produce("a", "x");
      assertEquals(seen.size(), kafka.records("a").size());
      kafka.kill();
    }
  }

  @TestInstance(TestInstance.Lifecycle.PER_CLASS)
  static class First extends Base {}

  static class Second extends Base {}

  @Test
  void aStaticFieldIsSharedAndRecoversAfterEachTest() {
    assertEquals("", run(2, First.class, Second.class));
    assertSame(seen.get(0), seen.get(1));
    assertNull(Base.kafka);
  }

  static class Failing {
    @Test
    @Barnabas(topics = "late")
    @Timeout(1)
    void timesOut(TestBroker kafka) {
      seen.add(kafka);
      kafka.waitForRecords("late", 1);
    }

    @Test
    @Barnabas(topics = "a", waitTimeoutSeconds = 0)
    void fails(TestBroker kafka) {
      kafka.waitForRecords("a", 1);
    }

    @Test
    @Barnabas(config = "num.partitions")
    void isMisconfigured(TestBroker kafka) {}
  }

  @Test
  void aFailureHasTheReport() {
    assertContains(
        run(0, Failing.class), "late-0: start 0", "0 of 1 records", " a-0: start 0", "not KEY=VALUE");
  }
}
