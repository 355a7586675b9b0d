import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import barnabas.junit.Barnabas;
import barnabas.junit.TestBroker;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;

/** Logs in with tokens from the endpoints of several brokers in one JVM. */
@Barnabas(oauth = true, topics = "orders")
class OAuthTest {
  @Test
  void anyUserLogsInAtTwoBrokers(TestBroker kafka) throws Exception {
    System.out.println(kafka.clientConfig().get("sasl.login.callback.handler.class"));
    try (TestBroker second = TestBroker.builder().oauth().topic("orders", 1).start();
        var first = producer(kafka.clientConfig("alice"));
        var other = producer(second.clientConfig("alice"))) {
      first.send(new ProducerRecord<>("orders", "one")).get();
      other.send(new ProducerRecord<>("orders", "two")).get();
      assertEquals(List.of("two"), second.values("orders"));
    }
    assertEquals(List.of("one"), kafka.values("orders"));
    assertTrue(kafka.report().contains("as User:alice"));
    assertEquals(kafka.oauth().tokenUrl(), System.getProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls"));
    assertEquals(3, kafka.oauth().token("bob", Duration.ofMinutes(1)).split("\\.").length);
  }

  @Test
  void aProducerOutlivesItsToken(TestBroker kafka) throws Exception {
    kafka.oauth().setTokenLifetime(Duration.ofSeconds(8));
    try (var producer = producer(kafka.clientConfig())) {
      producer.send(new ProducerRecord<>("orders", "before")).get();
      kafka.oauth().setTokenLifetime(Duration.ofHours(1));
      Thread.sleep(9500);
      producer.send(new ProducerRecord<>("orders", "after")).get();
    }
    assertEquals(List.of("before", "after"), kafka.values("orders"));
  }

  @Test
  void aProducerKeepsItsTokenThroughAnOutage(TestBroker kafka) throws Exception {
    try (var producer = producer(kafka.clientConfig())) {
      producer.send(new ProducerRecord<>("orders", "before")).get();
      kafka.oauth().stop();
      kafka.restart();
      producer.send(new ProducerRecord<>("orders", "after")).get();
    }
    assertEquals(List.of("before", "after"), kafka.values("orders"));
  }

  @Test
  void aProducerCannotBeCreatedWhileTheEndpointIsDown(TestBroker kafka) {
    Map<String, Object> config = kafka.clientConfig();
    config.put("sasl.login.retry.backoff.max.ms", 200);
    kafka.oauth().stop();
    assertThrows(KafkaException.class, () -> producer(config));
    kafka.oauth().start();
    producer(config).close();
  }

  private static KafkaProducer<String, String> producer(Map<String, Object> config) {
    return new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
  }
}
