package example;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import barnabas.junit.ConfluentKafkaContainer;
import barnabas.junit.KafkaContainer;
import java.net.URI;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.junit.ClassRule;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.test.context.TestConfiguration;
import org.springframework.boot.testcontainers.service.connection.ServiceConnection;
import org.springframework.context.annotation.Bean;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.Network;
import org.testcontainers.junit.jupiter.Container;
import org.testcontainers.junit.jupiter.Testcontainers;
import org.testcontainers.utility.DockerImageName;

// The original misspells the property, so it misses its container in Docker too. That is corrected here.
@SpringBootTest
@Testcontainers
class Setup01 extends WithBootsClients {
  @Container static KafkaContainer kafka =
      new KafkaContainer(DockerImageName.parse("confluentinc/cp-kafka:latest"));

  @DynamicPropertySource
  static void connect(DynamicPropertyRegistry properties) {
    properties.add("spring.kafka.bootstrap-servers", kafka::getBootstrapServers);
  }
}

@SpringBootTest
@Testcontainers
class Setup02 extends WithBootsClients {
  @Container static KafkaContainer kafka =
      new KafkaContainer(DockerImageName.parse("confluentinc/cp-kafka:7.5.0")).withReuse(true);

  @DynamicPropertySource
  static void connect(DynamicPropertyRegistry properties) {
    properties.add("spring.kafka.bootstrap-servers", kafka::getBootstrapServers);
  }
}

@SpringJUnitConfig(Application.class)
@Testcontainers
class Setup03 extends WithBootsClients {
  @Container static KafkaContainer kafka =
      new KafkaContainer(DockerImageName.parse("confluentinc/cp-kafka:7.4.0"));

  @DynamicPropertySource
  static void connect(DynamicPropertyRegistry properties) {
    properties.add("spring.kafka.bootstrap-servers", kafka::getBootstrapServers);
  }

  @BeforeAll
  static void startOnceMore() {
    kafka.withReuse(true).start();
  }
}

// No other container on the network connects to Kafka.
@Testcontainers
class Setup04 {
  @Container static KafkaContainer kafka =
      new KafkaContainer(DockerImageName.parse("confluentinc/cp-kafka:7.6.0")).withNetwork(Network.newNetwork());

  @Test
  void starts() {
    Application.assertServes(kafka.getBootstrapServers());
  }
}

@Testcontainers
class Setup05 {
  @Container static KafkaContainer kafka =
      new KafkaContainer(DockerImageName.parse("confluentinc/cp-kafka:7.4.0"));

  @Test
  void starts() {
    assertThat(kafka.isRunning()).isTrue();
    Application.assertServes(kafka.getBootstrapServers());
  }
}

@SpringBootTest
@Testcontainers
class Setup06 extends WithBootsClients {
  @Container static KafkaContainer kafka =
      new KafkaContainer("apache/kafka-native:3.9.1");

  @DynamicPropertySource
  static void connect(DynamicPropertyRegistry properties) {
    properties.add("spring.kafka.bootstrap-servers", kafka::getBootstrapServers);
  }
}

class Setup07 {
  static final String IMAGE = "apache/kafka:4.3.1@sha256:" + "0".repeat(64);
  static KafkaContainer kafka =
      new KafkaContainer(DockerImageName.parse(IMAGE).asCompatibleSubstituteFor("apache/kafka"));

  @BeforeAll
  static void startWithATopic() throws Exception {
    kafka.start();
    try (Admin admin = Admin.create(Map.of("bootstrap.servers", kafka.getBootstrapServers()))) {
      admin.createTopics(List.of(new NewTopic("orders", 1, (short) 1))).all().get();
    }
  }

  @Test
  void starts() {
    Application.assertServes(kafka.getBootstrapServers());
  }
}

// The original is a Micronaut test, which reads the address before JUnit starts the container.
@Testcontainers
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
class Setup08 {
  @Container static ConfluentKafkaContainer kafka =
      new ConfluentKafkaContainer("confluentinc/cp-kafka:7.8.0");

  final String servers;

  Setup08() {
    if (!kafka.isRunning()) {
      kafka.start();
    }
    servers = kafka.getBootstrapServers();
  }

  @Test
  void starts() {
    Application.assertServes(servers);
  }
}

// The listener is for a schema registry container, which needs Docker.
class Setup09 {
  @Test
  void isRefusedAndItsRemedyWorks() throws Exception {
    var kafka = new ConfluentKafkaContainer("confluentinc/cp-kafka:7.4.0");
    assertThatThrownBy(
            () -> kafka.withListener("kafka:19092").withNetwork(Network.newNetwork()).withNetworkAliases("kafka"))
        .hasMessageContaining("withBroker(b -> b.schemaRegistry()) and broker().schemaRegistryUrl()");
    try (kafka) {
      kafka.withBroker(b -> b.schemaRegistry()).start();
      try (var subjects = URI.create(kafka.broker().schemaRegistryUrl() + "/subjects").toURL().openStream()) {
        assertThat(subjects).hasContent("[]");
      }
    }
  }
}

@SpringBootTest
class Setup10 extends WithBootsClients {
  @TestConfiguration(proxyBeanMethods = false)
  static class Containers {
    @Bean
    @ServiceConnection
    ConfluentKafkaContainer kafka() {
      return new ConfluentKafkaContainer("confluentinc/cp-kafka:8.2.0");
    }
  }
}

@SpringBootTest
@Testcontainers
class Setup11 {
  @Container static ConfluentKafkaContainer kafka =
      new ConfluentKafkaContainer(DockerImageName.parse("confluentinc/cp-kafka:7.6.0"));

  @DynamicPropertySource
  static void connect(DynamicPropertyRegistry properties) {
    properties.add("axon.kafka.bootstrap-servers", kafka::getBootstrapServers);
  }

  @Test
  void starts(@Value("${axon.kafka.bootstrap-servers}") String servers) {
    Application.assertServes(servers);
  }
}

@SpringBootTest
class Setup12 extends WithBootsClients {
  @TestConfiguration(proxyBeanMethods = false)
  static class Containers {
    @Bean
    @ServiceConnection
    ConfluentKafkaContainer kafka() {
      return new ConfluentKafkaContainer(DockerImageName.parse("confluentinc/cp-kafka:7.7.0"));
    }
  }
}

class Setup23 {
  @TestConfiguration
  static class Singleton {
    static KafkaContainer kafka =
        new KafkaContainer(DockerImageName.parse("confluentinc/cp-kafka:7.5.0"));

    static {
      kafka.start();
    }
  }

  @Test
  void starts() {
    Application.assertServes(Singleton.kafka.getBootstrapServers());
  }
}

// A rule of JUnit 4 in a test of JUnit 5 does nothing, so the test starts the container.
@SpringBootTest
@Testcontainers
class Setup25 {
  @ClassRule public static KafkaContainer kafka =
      new KafkaContainer(DockerImageName.parse("confluentinc/cp-kafka:5.2.1"));

  @Test
  void starts() {
    kafka.start();
    Application.assertServes(kafka.getBootstrapServers());
  }
}

@Testcontainers
class Setup27 {
  @Container KafkaContainer kafka =
      new KafkaContainer(DockerImageName.parse("confluentinc/cp-kafka:7.0.1"));

  @Test
  void starts() {
    Application.assertServes(kafka.getBootstrapServers());
  }
}

@Testcontainers
class Setup29 {
  @Container static KafkaContainer kafka = create();

  static KafkaContainer create() {
    return new KafkaContainer(DockerImageName.parse("apache/kafka:3.9.1")).withReuse(false);
  }

  @Test
  void starts() {
    Application.assertServes(kafka.getBootstrapServers());
  }
}

class Setup30 {
  static KafkaContainer kafka =
      new KafkaContainer(DockerImageName.parse("confluentinc/cp-kafka:latest"));

  @Test
  void starts() {
    try (GenericContainer<?> managedByABaseClass = kafka) {
      managedByABaseClass.start();
      Application.assertServes(kafka.getBootstrapServers());
    }
  }
}
