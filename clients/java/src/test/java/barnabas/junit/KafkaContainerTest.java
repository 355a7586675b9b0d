package barnabas.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;
import org.testcontainers.containers.Network;
import org.testcontainers.images.builder.Transferable;

class KafkaContainerTest {
  @Test
  void appliesVariablesAndStartsAfreshAfterAStop() {
    try (KafkaContainer kafka =
        new KafkaContainer("apache/kafka").withKraft().withEnv("KAFKA_NODE_ID", "7").withBroker(b -> b.topic("a", 1))) {
      kafka.start();
      kafka.broker().produce("a", "one");
      kafka.start();
      assertEquals(List.of("one"), kafka.broker().values("a"));
      assertEquals(7, kafka.broker().id());
      assertEquals(kafka.getBootstrapServers(), kafka.getHost() + ":" + kafka.getMappedPort(9092));
      assertThrows(UnsupportedOperationException.class, () -> kafka.execInContainer("ls"));
      kafka.stop();
      assertFalse(kafka.isRunning());
      assertThrows(IllegalStateException.class, kafka::getBootstrapServers);
      kafka.start();
      assertEquals(List.of(), kafka.broker().values("a"));
    }
  }

  @Test
  void hasTheConstantsOfTestcontainers() {
    assertEquals(
        List.of(9093, 2181, "4L6g3nShT-eMCtK--X86sw"),
        List.of(KafkaContainer.KAFKA_PORT, KafkaContainer.ZOOKEEPER_PORT, KafkaContainer.DEFAULT_CLUSTER_ID));
  }

  @Test
  void theHostIsLocalhost() {
    assertEquals("localhost", new KafkaContainer().getHost());
  }

  @Test
  void aNetworkWithoutAnAliasGetsAWarning() {
    try (KafkaContainer kafka = new KafkaContainer().withNetwork(Network.SHARED)) {
      String warnings = ContainerVariablesTest.warningsOfStart(kafka).toString();
      assertTrue(warnings.contains("withNetwork has no effect") && warnings.contains("schemaRegistry()"), warnings);
      assertTrue(kafka.isRunning());
    }
  }

  @Test
  void refusesWhatNeedsDocker() {
    List<Consumer<ConfluentKafkaContainer>> uses =
        List.of(
            kafka -> kafka.withNetwork(Network.SHARED).withNetworkAliases("kafka").start(),
            kafka -> kafka.withNetwork(Network.SHARED).getNetworkAliases(),
            kafka -> kafka.withCommand("sh").start(),
            kafka -> kafka.withListener("kafka:19092"),
            kafka -> kafka.withCopyToContainer(Transferable.of(""), "/a"),
            kafka -> kafka.getMappedPort(2181));
    for (var use : uses) {
      var refusal = assertThrows(UnsupportedOperationException.class, () -> use.accept(new ConfluentKafkaContainer()));
      assertTrue(refusal.getMessage().contains("outside Docker"));
    }
  }
}
