package barnabas.junit;

import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.Properties;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ApplicationEvent;
import org.springframework.kafka.event.ConsumerStartingEvent;
import org.springframework.kafka.listener.DelegatingMessageListener;
import org.springframework.kafka.listener.MessageListenerContainer;
import org.springframework.kafka.listener.adapter.MessagingMessageListenerAdapter;
import org.springframework.test.util.ReflectionTestUtils;
import org.springframework.util.ClassUtils;

/** Finds the consumer groups of a context that uses spring-kafka. */
final class SpringGroups {
  private static final String STREAMS_FACTORY = "org.springframework.kafka.config.StreamsBuilderFactoryBean";

  /** A container's group, or null, and the class whose method gets its records. */
  record Listener(String group, Class<?> type) {}

  private SpringGroups() {}

  /** A container publishes this event on its consumer's thread, also if it is not a bean or starts late. */
  static Optional<Listener> startingListener(ApplicationEvent event) {
    if (!(event instanceof ConsumerStartingEvent && event.getSource() instanceof MessageListenerContainer container)) {
      return Optional.empty();
    }
    Object listener = container.getContainerProperties().getMessageListener();
    while (listener instanceof DelegatingMessageListener<?> wrapper) {
      listener = wrapper.getDelegate();
    }
    if (listener instanceof MessagingMessageListenerAdapter) {
      var fields = new DirectFieldAccessor(listener); // it has no getter for the bean of a KafkaListener
      if (fields.isReadableProperty("bean") && fields.getPropertyValue("bean") != null) {
        listener = fields.getPropertyValue("bean");
      }
    }
    return Optional.of(new Listener(container.getGroupId(), listener.getClass()));
  }

  /** Returns the application ids of Kafka Streams, which are also its groups. */
  static List<String> ofStreams(ApplicationContext context) {
    List<String> groups = new ArrayList<>();
    if (ClassUtils.isPresent("org.apache.kafka.streams.KafkaStreams", null)) {
      Class<?> type = ClassUtils.resolveClassName(STREAMS_FACTORY, null);
      for (Object factory : context.getBeansOfType(type, false, false).values()) {
        Properties config = ReflectionTestUtils.invokeMethod(factory, "getStreamsConfiguration");
        if (config != null && config.get("application.id") instanceof String id) {
          groups.add(id);
        }
      }
    }
    return groups;
  }
}
