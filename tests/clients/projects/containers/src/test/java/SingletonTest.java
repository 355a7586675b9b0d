import static org.junit.jupiter.api.Assertions.assertEquals;

import barnabas.junit.KafkaContainer;
import org.junit.jupiter.api.Test;

class SingletonTest {
  static final KafkaContainer KAFKA = new KafkaContainer();

  static {
    KAFKA.start();
  }

  @Test
  void placesAnOrder() throws Exception {
    Orders.place(KAFKA.broker(), "orders", true);
  }
}

/** Runs while the singleton is open, and must not be explored. */
class UnrelatedTest {
  static int runs;

  @Test
  void runsOnce() {
    assertEquals(1, ++runs);
  }
}
