import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import barnabas.junit.Barnabas;
import barnabas.junit.TestBroker;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.SslAuthenticationException;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;

/** Produces with the settings of mutualTls, and then without their certificate. */
@Barnabas(mutualTls = true, topics = "orders")
class MutualTlsTest {
  @Test
  void onlyAClientWithTheCertificateIsServed(TestBroker kafka) throws Exception {
    Map<String, Object> config = kafka.clientConfig();
    send(config);
    config.keySet().removeIf(key -> key.startsWith("ssl.keystore."));
    var refusal = assertThrows(ExecutionException.class, () -> send(config));
    assertInstanceOf(SslAuthenticationException.class, refusal.getCause());
    assertEquals(List.of("one"), kafka.values("orders"));
  }

  private static void send(Map<String, Object> config) throws Exception {
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
      producer.send(new ProducerRecord<>("orders", "one")).get();
    }
  }
}
