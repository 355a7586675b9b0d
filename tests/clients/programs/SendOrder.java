import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Sends one order to an empty topic. Its offset tells how often it was stored. */
public class SendOrder {
  public static void main(String[] arguments) throws Exception {
    Map<String, Object> config =
        Map.of(
            "bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"),
            "enable.idempotence", System.getenv("IDEMPOTENT"));
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
      long offset = producer.send(new ProducerRecord<>("orders", "one")).get().offset();
      if (offset != 0) {
        throw new AssertionError("stored " + (offset + 1) + " times");
      }
    }
  }
}
