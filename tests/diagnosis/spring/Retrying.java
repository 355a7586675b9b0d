import java.util.Map;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.annotation.BackOff;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.annotation.RetryableTopic;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.support.KafkaHeaders;
import org.springframework.messaging.handler.annotation.Header;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

/** Some records fail once, and succeed after 90 seconds in a retry topic. Argument: the bootstrap server. */
@Configuration(proxyBeanMethods = false)
@EnableKafka
public class Retrying {
    private static Map<String, Object> config;

    public static void main(String[] arguments) {
        config = Map.of("bootstrap.servers", arguments[0], "auto.offset.reset", "earliest");
        new AnnotationConfigApplicationContext(Retrying.class, Listener.class);
    }

    @Bean
    ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory() {
        var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
        factory.setConsumerFactory(new DefaultKafkaConsumerFactory<>(config, new StringDeserializer(), new StringDeserializer()));
        return factory;
    }

    @Bean
    KafkaTemplate<String, String> kafkaTemplate() {
        return new KafkaTemplate<>(new DefaultKafkaProducerFactory<>(config, new StringSerializer(), new StringSerializer()));
    }

    @Bean
    ThreadPoolTaskScheduler scheduler() {
        return new ThreadPoolTaskScheduler();
    }

    public static class Listener {
        @RetryableTopic(attempts = "2", backOff = @BackOff(delay = 90_000, maxDelay = 90_000), autoCreateTopics = "false")
        @KafkaListener(topics = "spring", groupId = "spring")
        public void handle(String value, @Header(KafkaHeaders.RECEIVED_TOPIC) String topic, @Header(KafkaHeaders.OFFSET) long offset) {
            // Failures come in bursts: five in 20 seconds, and then none for 100.
            if (topic.equals("spring") && offset % 600 < 100 && offset % 20 == 0) throw new IllegalStateException("try later");
        }
    }
}
