import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import barnabas.junit.Barnabas;
import barnabas.junit.Explore;
import barnabas.junit.TestBroker;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

@Barnabas
class RerunsTest {
  static final AtomicInteger COUNTED = new AtomicInteger();
  static final AtomicInteger EXEMPT = new AtomicInteger();
  static final AtomicBoolean HANGS = new AtomicBoolean();
  static TestBroker kafka;
  static AtomicBoolean isClosed;

  @BeforeAll
  static void open() {
    isClosed = new AtomicBoolean();
  }

  @AfterAll
  static void close() {
    isClosed.set(true);
  }

  @ParameterizedTest
  @ValueSource(strings = {"a", "b"})
  void hasAFreshBrokerAndKeepsItsStaticFields(String topic) {
    assertFalse(isClosed.get());
    kafka.createTopic(topic, 1);
  }

  @Test
  void counts() {
    assertEquals(1, COUNTED.incrementAndGet());
  }

  @Test
  void hangs() throws InterruptedException {
    Thread.sleep(HANGS.getAndSet(true) ? Long.MAX_VALUE : 0);
  }

  @Nested
  class Inner {
    @Test
    void passes() {
      kafka.createTopic("inner", 1);
    }

    @Test
    @Explore(enabled = false)
    void isExempt() {
      assertEquals(1, EXEMPT.incrementAndGet());
    }
  }
}
