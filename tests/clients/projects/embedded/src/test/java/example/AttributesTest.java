package example;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.TopicDescription;
import org.apache.kafka.common.config.ConfigResource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.condition.EmbeddedKafkaCondition;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.test.annotation.DirtiesContext;

// These tests pass with Spring's annotation, and again with only its import replaced.

@SpringBootConfiguration
class Application {
  static Admin admin(EmbeddedKafkaBroker broker) {
    return Admin.create(Map.of("bootstrap.servers", broker.getBrokersAsString()));
  }

  static TopicDescription topic(EmbeddedKafkaBroker broker, String name) throws Exception {
    try (Admin admin = admin(broker)) {
      return admin.describeTopics(List.of(name)).allTopicNames().get().get(name);
    }
  }

  static String config(EmbeddedKafkaBroker broker, String key) throws Exception {
    var first = new ConfigResource(ConfigResource.Type.BROKER, "0");
    try (Admin admin = admin(broker)) {
      return admin.describeConfigs(List.of(first)).all().get().get(first).get(key).value();
    }
  }
}

@SpringBootTest
@DirtiesContext
@EmbeddedKafka(
    topics = {"${my.topic}", "${my.missing:fallback}"},
    brokerProperties = {"log.retention.hours: ${my.hours:5}", "", "num.partitions = 4", "log.dir=target/data"},
    brokerPropertiesLocation = "${my.location}",
    bootstrapServersProperty = "my.servers",
    controlledShutdown = true,
    adminTimeout = 60)
class AttributesTest {
  @Autowired EmbeddedKafkaBroker broker;

  @Test
  void topicsHaveResolvedNamesAndTwoPartitions() throws Exception {
    assertThat(broker.getTopics()).containsExactlyInAnyOrder("from-file", "fallback");
    assertThat(broker.getPartitionsPerTopic()).isEqualTo(2);
    assertThat(Application.topic(broker, "fallback").partitions()).hasSize(2);
  }

  @Test
  void propertiesOverrideTheFile() throws Exception {
    assertThat(Application.config(broker, "message.max.bytes")).isEqualTo("500000");
    assertThat(Application.config(broker, "log.retention.hours")).isEqualTo("5");
    assertThat(Application.config(broker, "num.partitions")).isEqualTo("4");
  }

  @Test
  void theAddressIsInTheContextAndTheSystemProperties(@Value("${my.servers}") String servers) {
    assertThat(List.of(servers, System.getProperty("my.servers"), System.getProperty("spring.embedded.kafka.brokers")))
        .containsOnly(broker.getBrokersAsString());
  }
}

// Kafka's second node would wait for minutes to shut down without its quorum.
@EmbeddedKafka(
    value = 2,
    topics = "replicated",
    partitions = 3,
    adminTimeout = 60,
    brokerProperties = {
      "controlled.shutdown.enable=false",
      // After this time, the follower of Apache Kafka's test cluster sends UpdateRaftVoter, and dies
      // of the response. A slow machine needs longer than the default of two seconds for this test.
      "controller.quorum.fetch.timeout.ms=300000"
    })
class WithoutContextTest {
  static EmbeddedKafkaBroker first;

  WithoutContextTest(EmbeddedKafkaBroker broker) {
    assertThat(broker).isSameAs(first);
  }

  @BeforeAll
  static void addATopic(EmbeddedKafkaBroker broker) {
    first = broker;
    broker.addTopics("added");
  }

  @Test
  void everyBrokerHasAReplica(EmbeddedKafkaBroker broker) throws Exception {
    var partitions = Application.topic(broker, "replicated").partitions();
    assertThat(partitions).hasSize(3);
    assertThat(partitions.get(0).replicas()).extracting(node -> node.id()).containsExactlyInAnyOrder(0, 1);
    assertThat(System.getProperty("spring.kafka.bootstrap-servers")).isEqualTo(broker.getBrokersAsString());
  }

  @AfterAll
  static void theBrokerStillRuns(EmbeddedKafkaBroker broker) throws Exception {
    assertThat(broker.getTopics()).containsExactlyInAnyOrder("replicated", "added");
    assertThat(Application.topic(broker, "added").partitions()).hasSize(3);
  }
}

@EmbeddedKafka(topics = "orders")
class ConditionTest {
  static final EmbeddedKafkaBroker BROKER = EmbeddedKafkaCondition.getBroker();

  @Test
  void theConditionHasTheBroker(EmbeddedKafkaBroker parameter) throws Exception {
    assertThat(Application.topic(BROKER, "orders").partitions()).hasSize(2);
    assertThat(EmbeddedKafkaCondition.getBroker()).isSameAs(BROKER).isSameAs(parameter);
  }
}

@EmbeddedKafka(count = 2, topics = "inherited")
abstract class Base {}

@EmbeddedKafka(topics = "own", ports = 10001)
class KraftPortsTest extends Base {
  @Test
  void theNearestAnnotationWinsAndPortsAreIgnored(EmbeddedKafkaBroker broker) {
    assertThat(broker.getTopics()).containsExactly("own");
    assertThat(broker.getBrokersAsString()).doesNotContain(",").doesNotEndWith(":10001");
  }
}
