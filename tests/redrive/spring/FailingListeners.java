import java.util.HashMap;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.BackOff;
import org.springframework.kafka.annotation.EnableKafkaRetryTopic;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.annotation.RetryableTopic;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.DeadLetterPublishingRecoverer;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.kafka.support.serializer.ErrorHandlingDeserializer;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;
import org.springframework.util.backoff.FixedBackOff;

/** Spring Kafka listeners that fail on every record, with a recoverer and with retry topics. */
@EnableKafkaRetryTopic
public class FailingListeners {
  static final Map<String, Object> BROKERS =
      Map.of("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"));

  @Bean
  KafkaTemplate<byte[], byte[]> kafkaTemplate() {
    return new KafkaTemplate<>(
        new DefaultKafkaProducerFactory<>(BROKERS, new ByteArraySerializer(), new ByteArraySerializer()));
  }

  @Bean
  TaskScheduler scheduler() {
    return new ThreadPoolTaskScheduler();
  }

  @Bean
  ConcurrentKafkaListenerContainerFactory<byte[], byte[]> kafkaListenerContainerFactory(
      KafkaTemplate<byte[], byte[]> template) {
    Map<String, Object> config = new HashMap<>(BROKERS);
    config.put("auto.offset.reset", "earliest");
    var values =
        new ErrorHandlingDeserializer<byte[]>(
            (topic, data) -> {
              if (data != null && data[0] == -1) {
                throw new IllegalArgumentException("undecodable");
              }
              return data;
            });
    var factory = new ConcurrentKafkaListenerContainerFactory<byte[], byte[]>();
    factory.setConsumerFactory(new DefaultKafkaConsumerFactory<>(config, new ByteArrayDeserializer(), values));
    factory.setCommonErrorHandler(
        new DefaultErrorHandler(new DeadLetterPublishingRecoverer(template), new FixedBackOff(0, 0)));
    return factory;
  }

  @KafkaListener(groupId = "plain", topics = {"orders", "twice", "twice-dlt"})
  void plain(ConsumerRecord<byte[], byte[]> record) {
    throw new IllegalStateException("out of stock");
  }

  @RetryableTopic(attempts = "3", backOff = @BackOff(delay = 10), autoCreateTopics = "false")
  @KafkaListener(groupId = "retrying", topics = "payments")
  void retrying(ConsumerRecord<byte[], byte[]> record) {
    throw new IllegalStateException("declined");
  }

  public static void main(String[] arguments) throws InterruptedException {
    new AnnotationConfigApplicationContext(FailingListeners.class);
    Thread.currentThread().join();
  }
}
