import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.function.Function;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * A consumer with default settings: CLIENT BOOTSTRAP GROUP [KEY=VALUE ...]. It prints partitions and offsets,
 * sleeps for HANDLER_MS after each poll with records, and closes at SIGTERM.
 */
public final class Backlog {
    private static volatile boolean isStopping;

    public static void main(String[] arguments) throws InterruptedException {
        var settings = new Properties();
        settings.put("bootstrap.servers", arguments[1]);
        settings.put("group.id", arguments[2]);
        for (int index = 3; index < arguments.length; index++) {
            String[] pair = arguments[index].split("=", 2);
            settings.put(pair[0], pair[1]);
        }
        var bytes = new ByteArrayDeserializer();
        if (arguments[0].equals("java-share")) {
            try (var consumer = new KafkaShareConsumer<>(settings, bytes, bytes)) {
                consumer.subscribe(List.of("backlog"));
                print(consumer::poll);
            }
            return;
        }
        settings.put("auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(settings, bytes, bytes)) {
            if (arguments[0].equals("java-assign")) {
                var partitions = consumer.partitionsFor("backlog").stream();
                consumer.assign(partitions.map(one -> new TopicPartition("backlog", one.partition())).toList());
            } else {
                consumer.subscribe(List.of("backlog"));
            }
            print(consumer::poll);
        }
    }

    private static void print(Function<Duration, ConsumerRecords<byte[], byte[]>> poll)
            throws InterruptedException {
        var main = Thread.currentThread();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> stop(main)));
        long handlerMs = Long.parseLong(System.getenv().getOrDefault("HANDLER_MS", "0"));
        while (!isStopping) {
            var records = poll.apply(Duration.ofSeconds(1));
            for (var record : records) {
                System.out.println(record.partition() + " " + record.offset());
            }
            if (!records.isEmpty()) {
                System.err.println("poll " + records.count());
                Thread.sleep(handlerMs);
            }
        }
    }

    private static void stop(Thread main) {
        isStopping = true;
        try {
            main.join();
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }
}
