package example;

import barnabas.junit.EmbeddedKafka;
import org.junit.jupiter.api.Test;
import org.junit.runner.RunWith;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.kafka.KafkaAutoConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.TestPropertySource;
import org.springframework.test.context.junit4.SpringRunner;
import org.testcontainers.junit.jupiter.Testcontainers;

// The test that runs this project replaces the ports from 10001 up with free ones.

@SpringBootTest
@EmbeddedKafka(bootstrapServersProperty = "spring.kafka.bootstrap-servers")
class Setup13 extends WithBootsClients {}

@SpringBootTest
@EmbeddedKafka(
    count = 1,
    ports = 0,
    topics = {"orders", "orders-dlq"},
    partitions = 1,
    controlledShutdown = false,
    brokerProperties = "auto.create.topics.enable=true",
    bootstrapServersProperty = "spring.kafka.bootstrap-servers")
class Setup14 {
  @Autowired EmbeddedKafkaBroker broker;

  @Test
  void starts() {
    Application.assertServes(broker.getBrokersAsString());
  }
}

@EmbeddedKafka(
    topics = "orders",
    partitions = 1,
    controlledShutdown = false,
    brokerProperties = {"listeners=PLAINTEXT://localhost:10001", "port=10001"})
abstract class WithAFixedPort {}

// The original class has nothing but the annotation, so it is taken for a base class.
class Setup15 extends WithAFixedPort {
  @Test
  void starts() {
    Application.assertServes("localhost:10001");
  }
}

@SpringBootTest
@EmbeddedKafka(topics = "orders", partitions = 3)
@TestPropertySource(
    properties = {
      "spring.kafka.producer.bootstrap-servers=${spring.embedded.kafka.brokers}",
      "{spring.kafka.consumer.bootstrap-servers=${spring.embedded.kafka.brokers}" // the stray brace is the original's
    })
class Setup16 extends WithBootsClients {}

@SpringBootTest
@EmbeddedKafka(topics = "orders", partitions = 1, brokerProperties = {"listeners=PLAINTEXT://localhost:0", "port=0"})
@Testcontainers
class Setup17 extends WithBootsClients {}

// The original has Cucumber's steps in place of a test.
@EmbeddedKafka(partitions = 1, brokerProperties = {"listeners=PLAINTEXT://localhost:10002", "port=10002"})
class Setup18 {
  @Test
  void starts() {
    Application.assertServes("localhost:10002");
  }
}

@SpringBootTest
@EmbeddedKafka(topics = "orders", partitions = 1, brokerProperties = "listeners=PLAINTEXT://localhost:10003")
@DirtiesContext(classMode = DirtiesContext.ClassMode.BEFORE_EACH_TEST_METHOD)
class Setup19 extends WithBootsClients {}

@SpringBootTest
@EmbeddedKafka(count = 1, topics = "shop.sales", partitions = 3)
class Setup20 {
  @Autowired EmbeddedKafkaBroker broker;

  @Test
  void starts() {
    Application.assertServes(broker.getBrokersAsString());
  }
}

@SpringBootTest
@EmbeddedKafka(topics = "orders", partitions = 1)
@DirtiesContext(classMode = DirtiesContext.ClassMode.AFTER_CLASS)
class Setup21 extends WithBootsClients {}

@SpringBootTest(classes = KafkaAutoConfiguration.class)
@EmbeddedKafka(partitions = 3)
class Setup22 {
  final String servers;

  @Autowired
  Setup22(EmbeddedKafkaBroker broker) {
    servers = broker.getBrokersAsString();
  }

  @Test
  void starts() {
    Application.assertServes(servers);
  }
}

// JUnit 4 runs only public classes.
class Setup24 {
  @RunWith(SpringRunner.class)
  @SpringBootTest(classes = OnJUnit4.class)
  @EmbeddedKafka(count = 3, ports = {10004, 10005, 10006})
  public static class OnJUnit4 {
    @org.junit.Test
    public void starts() {
      Application.assertServes("localhost:10006");
    }
  }
}

@SpringBootTest
@EmbeddedKafka(topics = "orders", bootstrapServersProperty = "spring.kafka.bootstrap-servers")
class Setup26 {
  @Test
  void starts(EmbeddedKafkaBroker broker) {
    Application.assertServes(broker.getBrokersAsString());
  }
}

@SpringBootTest
@EmbeddedKafka(
    brokerProperties = {"listeners=PLAINTEXT://${spring.kafka.bootstrap-servers}", "port=${spring.kafka.port}"})
class Setup28 extends WithBootsClients {}
