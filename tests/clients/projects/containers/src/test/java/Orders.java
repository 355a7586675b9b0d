import static org.junit.jupiter.api.Assertions.assertEquals;

import barnabas.junit.TestBroker;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

class Orders {
  /** Without idempotence, a lost response stores the order twice. */
  static void place(TestBroker kafka, String topic, boolean isIdempotent) throws Exception {
    kafka.createTopic(topic, 1);
    Map<String, Object> config = kafka.clientConfig();
    config.put("enable.idempotence", isIdempotent);
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
      producer.send(new ProducerRecord<>(topic, "ann", "order")).get();
    }
    assertEquals(List.of("order"), kafka.values(topic));
  }
}
