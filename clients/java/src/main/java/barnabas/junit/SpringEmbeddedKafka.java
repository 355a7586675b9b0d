package barnabas.junit;

import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentSkipListSet;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.springframework.kafka.test.EmbeddedKafkaBroker;

/** A running {@link TestBroker} behind the interface of spring-kafka-test. */
final class SpringEmbeddedKafka implements EmbeddedKafkaBroker {
  private static final Duration ASSIGNMENT_TIMEOUT = Duration.ofSeconds(60);

  private final TestBroker broker;
  private final Set<String> topics;
  private final int partitions;
  private volatile int adminTimeoutSeconds;

  private SpringEmbeddedKafka(TestBroker broker) {
    this.broker = broker;
    topics = new ConcurrentSkipListSet<>(broker.declaredTopics);
    EmbeddedKafka given = broker.options == null ? null : broker.options.embedded();
    partitions = given == null ? broker.defaultPartitions : given.partitions();
    adminTimeoutSeconds = given == null ? 30 : given.adminTimeout();
  }

  /** Returns an Object, so that callers load without spring-kafka-test. */
  static Object of(TestBroker broker) {
    return new SpringEmbeddedKafka(broker);
  }

  @Override
  public String getBrokersAsString() {
    return broker.bootstrapServers();
  }

  @Override
  public Set<String> getTopics() {
    return new TreeSet<>(topics);
  }

  @Override
  public int getPartitionsPerTopic() {
    return partitions;
  }

  @Override
  public EmbeddedKafkaBroker adminTimeout(int seconds) {
    adminTimeoutSeconds = seconds;
    return this;
  }

  @Override
  public EmbeddedKafkaBroker kafkaPorts(int... ports) {
    throw isRunning("use @Barnabas(port = ...)");
  }

  @Override
  public EmbeddedKafkaBroker brokerProperties(Map<String, String> properties) {
    throw isRunning("use @Barnabas(config = ...)");
  }

  @Override
  public EmbeddedKafkaBroker brokerListProperty(String name) {
    throw isRunning("give the test the property " + name + "=${barnabas.bootstrap-servers}");
  }

  private static IllegalStateException isRunning(String remedy) {
    return new IllegalStateException("The broker is already running; " + remedy);
  }

  @Override
  public void addTopics(String... names) {
    addTopics(withDefaults(names));
  }

  @Override
  public void addTopics(NewTopic... added) {
    for (Exception failure : addTopicsWithResults(added).values()) {
      if (failure != null) {
        throw new KafkaException(failure);
      }
    }
  }

  @Override
  public Map<String, Exception> addTopicsWithResults(String... names) {
    return addTopicsWithResults(withDefaults(names));
  }

  private NewTopic[] withDefaults(String... names) {
    return Arrays.stream(names)
        .map(name -> new NewTopic(name, getPartitionsPerTopic(), (short) -1))
        .toArray(NewTopic[]::new);
  }

  @Override
  public Map<String, Exception> addTopicsWithResults(NewTopic... added) {
    Map<String, Exception> failures = new HashMap<>();
    try (Admin admin = Admin.create(broker.clientConfig())) {
      for (var result : admin.createTopics(List.of(added)).values().entrySet()) {
        try {
          result.getValue().get(adminTimeoutSeconds, TimeUnit.SECONDS);
          topics.add(result.getKey());
          failures.put(result.getKey(), null);
        } catch (ExecutionException | TimeoutException e) {
          failures.put(result.getKey(), e);
        } catch (InterruptedException e) {
          Thread.currentThread().interrupt();
          throw new KafkaException(e);
        }
      }
    }
    return failures;
  }

  @Override
  public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer) {
    consumeFromAllEmbeddedTopics(consumer, false);
  }

  @Override
  public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd) {
    consumeFromEmbeddedTopics(consumer, seekToEnd, topics.toArray(String[]::new));
  }

  @Override
  public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, String topic) {
    consumeFromEmbeddedTopics(consumer, false, topic);
  }

  @Override
  public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, boolean seekToEnd, String topic) {
    consumeFromEmbeddedTopics(consumer, seekToEnd, topic);
  }

  @Override
  public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, String... names) {
    consumeFromEmbeddedTopics(consumer, false, names);
  }

  @Override
  public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd, String... names) {
    AtomicBoolean isAssigned = new AtomicBoolean();
    consumer.subscribe(
        List.of(names),
        new ConsumerRebalanceListener() {
          @Override
          public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            isAssigned.compareAndSet(false, !partitions.isEmpty());
          }

          @Override
          public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}
        });
    long began = System.nanoTime();
    while (!isAssigned.get()) {
      if (System.nanoTime() - began > ASSIGNMENT_TIMEOUT.toNanos()) {
        throw new IllegalStateException("The consumer got no partition of " + List.of(names));
      }
      consumer.poll(Duration.ofMillis(20));
    }
    if (seekToEnd) {
      consumer.seekToEnd(consumer.assignment());
    } else {
      consumer.seekToBeginning(consumer.assignment());
    }
    // A seek is lazy, and would skip what the test produces before its next poll.
    consumer.assignment().forEach(consumer::position);
  }
}
