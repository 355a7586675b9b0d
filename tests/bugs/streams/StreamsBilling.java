import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/**
 * A correct Kafka Streams application, which maps and aggregates, and its ordinary test. The
 * arguments are the processing guarantee, and "restarted" or "once".
 */
public class StreamsBilling {
  public static void main(String[] arguments) throws Exception {
    Map<String, Object> brokers =
        Map.of("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"));
    try (var seeder = new KafkaProducer<>(brokers, new StringSerializer(), new StringSerializer())) {
      for (int order = 1; order <= 4; order++) {
        seeder.send(new ProducerRecord<>("orders", "customer " + order, String.valueOf(order)));
      }
    }

    var builder = new StreamsBuilder();
    KStream<String, String> orders =
        builder.<String, String>stream("orders").filter((key, id) -> id != null && id.matches("\\d"));
    orders.mapValues(id -> "invoice " + id).to("invoices");
    orders
        .groupBy((key, id) -> "all")
        .reduce(
            (one, other) -> one.compareTo(other) > 0 ? one : other,
            Materialized.as(Stores.inMemoryKeyValueStore("latest")))
        .toStream()
        .to("latest");
    Map<String, Object> config = new HashMap<>(brokers);
    config.put("application.id", "billing");
    config.put("processing.guarantee", arguments[0]);
    config.put("commit.interval.ms", 100);
    config.put("fetch.max.wait.ms", 50);
    config.put("state.dir", Files.createTempDirectory(Path.of("."), "state").toString());
    config.put("default.key.serde", Serdes.StringSerde.class);
    config.put("default.value.serde", Serdes.StringSerde.class);

    Set<String> missing = new TreeSet<>(List.of("invoice 1", "invoice 2", "invoice 3", "invoice 4", "4"));
    Map<String, Object> reading = new HashMap<>(brokers);
    reading.put("isolation.level", "read_committed");
    reading.put("fetch.max.wait.ms", 50);
    try (var streams = new KafkaStreams(builder.build(), new StreamsConfig(config));
        var verifier =
            new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer())) {
      if (arguments[1].equals("restarted")) {
        streams.setUncaughtExceptionHandler(error -> StreamThreadExceptionResponse.REPLACE_THREAD);
      }
      streams.start();
      var outputs = List.of(new TopicPartition("invoices", 0), new TopicPartition("latest", 0));
      verifier.assign(outputs);
      outputs.forEach(one -> verifier.seek(one, 0));
      long deadline = System.nanoTime() + Duration.ofSeconds(20).toNanos();
      while (!missing.isEmpty()
          && System.nanoTime() < deadline
          && streams.state() != KafkaStreams.State.ERROR) {
        verifier.poll(Duration.ofMillis(100)).forEach(one -> missing.remove(one.value()));
      }
    }
    System.out.println("missing: " + missing);
    System.exit(missing.isEmpty() ? 0 : 1);
  }
}
