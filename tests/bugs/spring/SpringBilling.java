import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.Deserializer;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.IntegerSerializer;
import org.apache.kafka.common.serialization.Serializer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.config.KafkaListenerEndpointRegistry;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.CommonContainerStoppingErrorHandler;
import org.springframework.kafka.listener.DeadLetterPublishingRecoverer;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.kafka.support.serializer.DelegatingByTypeSerializer;
import org.springframework.kafka.support.serializer.ErrorHandlingDeserializer;
import org.springframework.util.backoff.FixedBackOff;

/**
 * A billing service with Spring Kafka, and its ordinary test. The arguments are a bug, "correct" or
 * "stopping", and "restarted" or "once". The correct listener has a dead letter topic, and the
 * stopping one, which is correct too, skips what it cannot decode and stops at a failed send.
 */
@EnableKafka
public class SpringBilling {
  static final Map<String, Object> BROKERS =
      Map.of("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"));
  static final Map<Object, Integer> CHARGES = new ConcurrentHashMap<>();
  static String bug;
  static KafkaTemplate<Integer, Object> template;

  @Bean
  ConcurrentKafkaListenerContainerFactory<Integer, Integer> kafkaListenerContainerFactory() {
    Map<String, Object> config = new HashMap<>(BROKERS);
    config.put("auto.offset.reset", "earliest");
    if (!bug.equals("reads_aborted")) {
      config.put("isolation.level", "read_committed");
    }
    var factory = new ConcurrentKafkaListenerContainerFactory<Integer, Integer>();
    var strict = new IntegerDeserializer();
    Deserializer<Integer> values =
        switch (bug) {
          case "dies_on_poison" -> strict;
          case "stopping" ->
              (topic, data) ->
                  data == null || data.length != 4 ? null : strict.deserialize(topic, data);
          default -> new ErrorHandlingDeserializer<>(strict);
        };
    factory.setConsumerFactory(new DefaultKafkaConsumerFactory<>(config, strict, values));
    factory.getContainerProperties().setPollTimeout(100);
    if (bug.equals("stopping") || bug.equals("dies_on_poison")) {
      factory.setCommonErrorHandler(new CommonContainerStoppingErrorHandler());
    } else if (!bug.equals("skips_failures")) { // the default handler logs a record and goes on
      var recoverer =
          new DeadLetterPublishingRecoverer(
              template, (record, error) -> new TopicPartition("dead-letters", 0));
      factory.setCommonErrorHandler(new DefaultErrorHandler(recoverer, new FixedBackOff(0, 2)));
    }
    return factory;
  }

  @KafkaListener(id = "billing", topics = "orders")
  void invoice(ConsumerRecord<Integer, Integer> order) {
    if (order.value() == null) {
      return;
    }
    CHARGES.put(bug.equals("charges_again") ? new Object() : order.value(), 10);
    var sent = template.send("invoices", order.value());
    if (!bug.equals("output_queued")) {
      sent.join();
    }
  }

  static boolean isConsumed(KafkaConsumer<?, ?> consumer) {
    var orders = new TopicPartition("orders", 0);
    var committed = consumer.committed(Set.of(orders)).get(orders);
    long end = consumer.endOffsets(Set.of(orders)).get(orders);
    return end == (committed == null ? 0 : committed.offset());
  }

  public static void main(String[] arguments) throws Exception {
    bug = arguments[0];
    Map<Class<?>, Serializer<?>> serializers =
        Map.of(Integer.class, new IntegerSerializer(), byte[].class, new ByteArraySerializer());
    template =
        new KafkaTemplate<>(
            new DefaultKafkaProducerFactory<>(
                BROKERS, new IntegerSerializer(), new DelegatingByTypeSerializer(serializers)));
    for (int order = 1; order <= 4; order++) {
      template.send("orders", order, order);
    }
    template.flush();

    Set<Integer> invoiced = new TreeSet<>();
    Map<String, Object> reading = new HashMap<>(BROKERS);
    reading.put("fetch.max.wait.ms", 50);
    reading.put("group.id", "billing"); // only to look up its offsets
    reading.put("enable.auto.commit", false);
    try (var context = new AnnotationConfigApplicationContext(SpringBilling.class);
        var verifier =
            new KafkaConsumer<>(reading, new IntegerDeserializer(), new IntegerDeserializer())) {
      var listener =
          context.getBean(KafkaListenerEndpointRegistry.class).getListenerContainer("billing");
      verifier.assign(List.of(new TopicPartition("invoices", 0)));
      verifier.seek(new TopicPartition("invoices", 0), 0);
      long deadline = System.nanoTime() + Duration.ofSeconds(15).toNanos();
      while ((invoiced.size() < 4 || !isConsumed(verifier)) && System.nanoTime() < deadline) {
        verifier.poll(Duration.ofMillis(200)).forEach(one -> invoiced.add(one.value()));
        if (!listener.isChildRunning()) {
          if (!arguments[1].equals("restarted")) {
            break;
          }
          listener.stop();
          listener.start();
        }
      }
    }
    int total = CHARGES.values().stream().mapToInt(Integer::intValue).sum();
    System.out.println("invoiced " + invoiced + " and charged " + total);
    System.exit(invoiced.size() == 4 && total == 40 ? 0 : 1);
  }
}
