import static org.junit.jupiter.api.Assertions.assertTrue;

import barnabas.junit.KafkaContainer;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.testcontainers.junit.jupiter.Container;
import org.testcontainers.junit.jupiter.Testcontainers;
import org.testcontainers.lifecycle.Startable;

@Testcontainers
class FieldTest {
  @Container static final KafkaContainer KAFKA = new KafkaContainer();
  @Container static final Database DATABASE = new Database();

  static class Database implements Startable {
    private boolean isRunning;

    @Override
    public void start() {
      isRunning = true;
    }

    @Override
    public void stop() {
      isRunning = false;
    }

    public boolean isRunning() {
      return isRunning;
    }
  }

  @ParameterizedTest
  @ValueSource(strings = {"a", "b", "c"})
  void hasItsDatabase(String topic) throws Exception {
    assertTrue(DATABASE.isRunning());
    Orders.place(KAFKA.broker(), topic, true);
  }
}
