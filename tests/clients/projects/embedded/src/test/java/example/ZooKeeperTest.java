package example;

import static org.assertj.core.api.Assertions.assertThat;

import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.test.annotation.DirtiesContext;

// Only for spring-kafka-test 3. test_java_frameworks.py replaces the ports with free ones.

@EmbeddedKafka(ports = 10001, zookeeperPort = 10002, zkConnectionTimeout = 60_000, zkSessionTimeout = 60_000)
class ZooKeeperTest {
  @Test
  void thePortIsFixed(EmbeddedKafkaBroker broker) {
    assertThat(broker.getBrokersAsString()).endsWith(":10001");
  }
}

@EmbeddedKafka(kraft = true, ports = 10001)
class KraftTest {
  @Test
  void thePortIsIgnored(EmbeddedKafkaBroker broker) {
    assertThat(broker.getBrokersAsString()).doesNotEndWith(":10001");
  }
}

@SpringBootTest(properties = "spring.kafka.bootstrap-servers=localhost:10003")
@DirtiesContext
@EmbeddedKafka(
    partitions = 1,
    topics = "orders",
    brokerProperties = {"listeners=PLAINTEXT://localhost:10003", "port=10003"})
class ListenerTest {
  @Test
  void theListenerChoosesThePort(@Autowired EmbeddedKafkaBroker broker) throws Exception {
    assertThat(broker.getBrokersAsString()).endsWith(":10003");
    assertThat(Application.topic(broker, "orders").partitions()).hasSize(1);
  }
}
