import java.net.SocketTimeoutException;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.DeadLetterPublishingRecoverer;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.util.backoff.FixedBackOff;

/** A Spring Boot service with two groups and JSON, which fails on every order until it is repaired. */
@EnableAutoConfiguration
public class OrderService {
  public record Order(int id, String item) {}

  public record Parcel(int id, String item, boolean express) {}

  private final KafkaTemplate<Object, Object> template;
  private final boolean isRepaired;

  OrderService(KafkaTemplate<Object, Object> template, @Value("${repaired:false}") boolean isRepaired) {
    this.template = template;
    this.isRepaired = isRepaired;
  }

  @Bean
  DefaultErrorHandler errorHandler() {
    return new DefaultErrorHandler(new DeadLetterPublishingRecoverer(template), new FixedBackOff(0, 0));
  }

  @KafkaListener(groupId = "billing", topics = "orders")
  void bill(ConsumerRecord<String, Order> record) {
    handle("billing", record, record.value().item());
  }

  @KafkaListener(
      groupId = "shipping",
      topics = "orders",
      properties = "spring.json.value.default.type=OrderService$Parcel")
  void ship(ConsumerRecord<String, Parcel> record) {
    handle("shipping", record, record.value().item());
  }

  private void handle(String group, ConsumerRecord<String, ?> record, String item) {
    if (!isRepaired) {
      throw new IllegalStateException("no stock service", new SocketTimeoutException("read timed out"));
    }
    String first = new String(record.headers().lastHeader("barnabas.redrive.record").value());
    template.send("handled", group + " " + item + " " + first);
  }

  public static void main(String[] arguments) {
    String serializers = "org.springframework.kafka.support.serializer.";
    String consumer = "spring.kafka.consumer.";
    var application = new SpringApplication(OrderService.class);
    application.setDefaultProperties(
        Map.of(
            "spring.kafka.bootstrap-servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"),
            "spring.kafka.producer.value-serializer", serializers + "JsonSerializer",
            consumer + "auto-offset-reset", "earliest",
            consumer + "value-deserializer", serializers + "ErrorHandlingDeserializer",
            consumer + "properties.spring.deserializer.value.delegate.class", serializers + "JsonDeserializer",
            consumer + "properties.spring.json.value.default.type", Order.class.getName(),
            consumer + "properties.session.timeout.ms", "6000"));
    application.run(arguments);
  }
}
