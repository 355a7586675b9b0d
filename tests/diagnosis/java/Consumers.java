import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/** Consumers with a chosen fault; see ../consumers.py. The protocol may also be share or streams. */
public record Consumers(String bootstrap, String protocol, String name, String group, String topic, String behaviour,
        CountDownLatch stopped) {
    private static final int BAD_OFFSET = 20;

    public static void main(String[] arguments) throws Exception {
        var stops = new HashMap<String, CountDownLatch>();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            if (words[0].equals("stop")) {
                stops.get(words[1]).countDown();
                continue;
            }
            var stopped = new CountDownLatch(1);
            stops.put(words[1], stopped);
            new Thread(new Consumers(arguments[0], arguments[1], words[1], words[2], words[3], words[4], stopped)::supervise).start();
        }
        Runtime.getRuntime().halt(0);
    }

    private boolean is(String wanted) {
        return behaviour.equals(wanted);
    }

    private void supervise() {
        try {
            while (stopped.getCount() > 0) {
                var config = new HashMap<String, Object>(Map.of("bootstrap.servers", bootstrap, "client.id", name));
                switch (is("standby") ? "streams" : protocol) {
                    case "share" -> share(config);
                    case "streams" -> stream(config);
                    default -> consume(config);
                }
                Thread.sleep(2000);
            }
        } catch (Exception failure) {
            failure.printStackTrace();
        }
    }

    private void consume(Map<String, Object> config) throws InterruptedException {
        boolean isAutomatic = is("auto") || is("latest");
        config.putAll(Map.of("group.id", group, "group.protocol", protocol, "enable.auto.commit", isAutomatic));
        if (!is("latest")) config.put("auto.offset.reset", "earliest");
        if (is("committed")) config.put("isolation.level", "read_committed");
        if (is("backlog")) config.put("max.poll.records", 100); // 500 would exceed max.poll.interval.ms
        if (is("overrun")) config.put("max.poll.interval.ms", 6000);
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (stopped.getCount() > 0) {
                for (var record : consumer.poll(Duration.ofMillis(500))) {
                    if (isAutomatic) break;
                    var partition = new TopicPartition(topic, record.partition());
                    if (record.offset() == BAD_OFFSET) {
                        if (is("block")) stopped.await();
                        if (is("crash")) return;
                        if (is("overrun") || is("seek")) {
                            consumer.seek(partition, BAD_OFFSET);
                            Thread.sleep(is("seek") ? 1000 : 8000);
                            break;
                        }
                    }
                    if (is("slow") || is("backlog")) Thread.sleep(1000);
                    String metadata = is("oversize") ? "x".repeat(5000) : "";
                    try {
                        consumer.commitSync(Map.of(partition, new OffsetAndMetadata(record.offset() + 1, metadata)));
                    } catch (KafkaException failure) {
                        System.err.println(failure);
                    }
                    if (is("pause") && record.offset() == BAD_OFFSET - 1) consumer.pause(List.of(partition));
                }
            }
        } catch (IllegalStateException lostPartition) {
            System.err.println(lostPartition);
        }
    }

    private void share(Map<String, Object> config) {
        config.put("group.id", group);
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (stopped.getCount() > 0) {
                for (var record : consumer.poll(Duration.ofMillis(500))) process(record.value());
            }
        }
    }

    private void stream(Map<String, Object> config) throws Exception {
        String state = Files.createTempDirectory(Path.of(""), "state").toAbsolutePath().toString();
        config.putAll(Map.of("application.id", group, "group.protocol", protocol, "state.dir", state));
        var builder = new StreamsBuilder();
        var records = builder.stream(topic, Consumed.with(Serdes.String(), Serdes.String()));
        records.foreach((key, value) -> process(value));
        if (is("standby")) {
            config.put("num.standby.replicas", 1);
            records.groupByKey().count(Materialized.as(Stores.inMemoryKeyValueStore("counts")));
        }
        try (var streams = new KafkaStreams(builder.build(), new StreamsConfig(config))) {
            streams.start();
            stopped.await();
        }
    }

    private void process(String value) {
        try {
            if (is("block") && value.equals("order " + BAD_OFFSET)) stopped.await();
        } catch (InterruptedException interruption) {
            Thread.currentThread().interrupt();
        }
    }
}
