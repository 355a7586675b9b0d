package example;

import static org.assertj.core.api.Assertions.assertThat;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.autoconfigure.kafka.KafkaAutoConfiguration;
import org.springframework.boot.testcontainers.service.connection.ServiceConnectionAutoConfiguration;
import org.springframework.kafka.core.ConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.core.ProducerFactory;
import org.springframework.kafka.test.utils.KafkaTestUtils;

/** Stands for the application of every set-up: it writes a record and reads it. */
@SpringBootConfiguration
@ImportAutoConfiguration({ServiceConnectionAutoConfiguration.class, KafkaAutoConfiguration.class})
class Application {
  static void assertServes(String servers) {
    Map<String, Object> config = Map.of("bootstrap.servers", servers);
    assertServes(
        new DefaultKafkaProducerFactory<>(config, new StringSerializer(), new StringSerializer()),
        new DefaultKafkaConsumerFactory<>(config, new StringDeserializer(), new StringDeserializer()));
  }

  static void assertServes(ProducerFactory<String, String> producers, ConsumerFactory<String, String> consumers) {
    var sent = new KafkaTemplate<>(producers).send("orders", "one").join().getRecordMetadata();
    producers.reset();
    var partition = new TopicPartition("orders", sent.partition());
    try (Consumer<String, String> consumer = consumers.createConsumer()) {
      consumer.assign(List.of(partition));
      consumer.seek(partition, sent.offset());
      assertThat(KafkaTestUtils.getRecords(consumer, Duration.ofSeconds(60), 1))
          .extracting(record -> record.value())
          .containsExactly("one");
    }
  }
}

/** The test of each set-up whose clients are configured by Spring Boot. */
abstract class WithBootsClients {
  @Autowired ProducerFactory<String, String> producers;
  @Autowired ConsumerFactory<String, String> consumers;

  @Test
  void starts() {
    Application.assertServes(producers, consumers);
  }
}
