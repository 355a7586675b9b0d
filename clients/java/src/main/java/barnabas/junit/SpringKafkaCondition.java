package barnabas.junit;

import java.lang.reflect.Field;
import java.util.function.Supplier;

/**
 * Makes Spring's {@code EmbeddedKafkaCondition.getBroker()} return a test broker. That method reads a private
 * ThreadLocal, which has no setter. This class loads without spring-kafka-test.
 */
final class SpringKafkaCondition {
  private static final String CONDITION = "org.springframework.kafka.test.condition.EmbeddedKafkaCondition";

  private SpringKafkaCondition() {}

  /** Sets the broker of this thread, and returns what restores the previous one, such as an enclosing class's. */
  static Runnable publish(Supplier<Object> broker) {
    try {
      if (!Class.forName(ClassBroker.SPRING_TYPE).isInterface()) {
        return () -> {}; // before spring-kafka-test 3.1
      }
      Field field = Class.forName(CONDITION).getDeclaredField("BROKERS");
      field.setAccessible(true);
      @SuppressWarnings("unchecked")
      ThreadLocal<Object> brokers = (ThreadLocal<Object>) field.get(null);
      Object previous = brokers.get();
      brokers.set(broker.get());
      return () -> brokers.set(previous);
    } catch (ClassNotFoundException e) {
      return () -> {}; // so no test calls it
    } catch (ReflectiveOperationException | LinkageError e) {
      Output.warn("EmbeddedKafkaCondition.getBroker() returns null; take an EmbeddedKafkaBroker parameter: " + e);
      return () -> {};
    }
  }
}
