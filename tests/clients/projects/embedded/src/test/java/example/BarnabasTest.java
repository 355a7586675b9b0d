package example;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import barnabas.junit.Barnabas;
import barnabas.junit.EmbeddedKafka;
import barnabas.junit.TestBroker;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.RecordTooLargeException;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.condition.EmbeddedKafkaCondition;

// What Spring's own annotation cannot run.

@SpringBootTest
@Barnabas(topics = {"${my.topic}", "${my.missing:fallback}:3"}, config = {"node.id=0", "message.max.bytes=${my.bytes}"})
class BarnabasTest {
  @Test
  void placeholdersAreResolved(EmbeddedKafkaBroker broker) throws Exception {
    assertThat(broker.getTopics()).containsExactlyInAnyOrder("from-file", "fallback");
    assertThat(Application.topic(broker, "fallback").partitions()).hasSize(3);
    assertThat(Application.config(broker, "message.max.bytes")).isEqualTo("500000");
  }
}

@SpringBootTest
@Barnabas(
    config = {
      "node.id=0",
      "config.providers=file",
      "config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider",
      "message.max.bytes=${file:src/test/resources/application.properties:my.bytes}"
    })
class ProviderTest {
  @Test
  void theBrokerResolvesTheReferencesOfAProvider(EmbeddedKafkaBroker broker) throws Exception {
    // DescribeConfigs hides a provider's value, so only its effect shows it.
    assertThat(Application.config(broker, "message.max.bytes")).isNull();
    Map<String, Object> settings = Map.of("bootstrap.servers", broker.getBrokersAsString());
    try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
      producer.send(new ProducerRecord<>("sizes", new byte[499_000])).get();
      assertThatThrownBy(() -> producer.send(new ProducerRecord<>("sizes", new byte[500_000])).get())
          .hasCauseInstanceOf(RecordTooLargeException.class);
    }
  }
}

@Barnabas(topics = "orders")
class ParameterTest {
  static TestBroker seen;

  @BeforeAll
  static void remember(TestBroker kafka) {
    seen = kafka;
  }

  @Test
  void allParametersHaveTheBrokerOfTheClass(EmbeddedKafkaBroker broker, TestBroker kafka) {
    assertThat(kafka).isSameAs(seen);
    assertThat(broker.getBrokersAsString()).isEqualTo(kafka.bootstrapServers());
  }
}

@EmbeddedKafka(topics = "orders")
@Barnabas(schemaRegistry = true)
class CombinedTest {
  @RepeatedTest(2)
  void faultsEndWithEachTest(TestBroker kafka) {
    assertThat(kafka.schemaRegistryUrl()).startsWith("http");
    kafka.produce("orders", "one");
    kafka.kill();
  }

  @Nested
  class Inner {
    @Test
    void theBrokerIsShared(EmbeddedKafkaBroker broker, TestBroker kafka) {
      assertThat(System.getProperty("spring.embedded.kafka.brokers")).isEqualTo(broker.getBrokersAsString());
      kafka.produce("orders", "two");
    }
  }

  @Nested
  @EmbeddedKafka(topics = "own")
  class WithItsOwnBroker {
    @Test
    void theConditionHasThatBroker() {
      assertThat(EmbeddedKafkaCondition.getBroker().getTopics()).containsExactly("own");
    }
  }

  @AfterAll
  static void dataStays(TestBroker kafka) {
    assertThat(EmbeddedKafkaCondition.getBroker().getBrokersAsString()).isEqualTo(kafka.bootstrapServers());
    assertThat(System.getProperty("spring.embedded.kafka.brokers")).isEqualTo(kafka.bootstrapServers());
    assertThat(kafka.values("orders")).hasSize(3);
  }
}

@EmbeddedKafka(topics = "${my.topic}")
class PlaceholderMistakes {
  @Test
  void test() {}
}

@EmbeddedKafka(brokerProperties = "listeners=SASL_PLAINTEXT://localhost:0")
class ListenerMistakes {
  @Test
  void test() {}
}

@EmbeddedKafka(brokerPropertiesLocation = "classpath:absent.properties")
class LocationMistakes {
  @Test
  void test() {}
}

@EmbeddedKafka(value = 2, count = 3)
class CountMistakes {
  @Test
  void test() {}
}

@Barnabas(config = "log.dir=target/data")
class DirectoryMistakes {
  @Test
  void test(TestBroker kafka) {}
}
