package example;

import static org.assertj.core.api.Assertions.assertThat;

import barnabas.junit.KafkaContainer;
import java.time.Duration;
import java.util.List;
import org.apache.kafka.common.TopicPartition;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.test.context.TestConfiguration;
import org.springframework.boot.testcontainers.service.connection.ServiceConnection;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.core.ConsumerFactory;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.test.context.TestPropertySource;

@SpringBootConfiguration
@EnableAutoConfiguration
class Application {}

/** Boot's producer, consumer and admin client log in to a broker that has a service connection. */
@SpringBootTest(properties = "spring.kafka.producer.properties.max.block.ms=20000")
abstract class LoginsTest {
  @Autowired KafkaTemplate<String, String> template;
  @Autowired ConsumerFactory<String, String> consumers;
  @Autowired KafkaAdmin admin;

  void assertLogsIn(KafkaContainer kafka, String user) {
    template.send("orders", "tea").join();
    assertThat(admin.describeTopics("orders")).containsKey("orders");
    try (var consumer = consumers.createConsumer()) {
      var partitions = List.of(new TopicPartition("orders", 0));
      assertThat(consumer.endOffsets(partitions, Duration.ofSeconds(60))).containsValue(1L);
    }
    assertThat(kafka.broker().report()).containsPattern("producer.*' as User:" + user);
  }
}

class OAuthFieldTest extends LoginsTest {
  @ServiceConnection
  static final KafkaContainer KAFKA = new KafkaContainer().withBroker(b -> b.oauth().topic("orders", 1));

  @Test
  void logsIn() {
    assertLogsIn(KAFKA, "test");
  }
}

class TlsBeanTest extends LoginsTest {
  @TestConfiguration
  static class Containers {
    @Bean
    @ServiceConnection
    KafkaContainer kafka() {
      return new KafkaContainer().withBroker(b -> b.security("SASL_SSL").topic("orders", 1));
    }
  }

  @Test
  void logsIn(@Autowired KafkaContainer kafka) {
    assertLogsIn(kafka, "test");
  }
}

@TestPropertySource(
    properties =
        "spring.kafka.properties.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule "
            + "required username=\"ann\" password=\"secret\";\nspring.kafka.properties.sasl.mechanism=PLAIN")
class OwnLoginTest extends LoginsTest {
  @ServiceConnection
  static final KafkaContainer KAFKA =
      new KafkaContainer()
          .withBroker(b -> b.argument("sasl_mechanism", "PLAIN").user("ann", "secret").topic("orders", 1));

  @Test
  void keepsIt() {
    assertLogsIn(KAFKA, "ann");
  }
}
