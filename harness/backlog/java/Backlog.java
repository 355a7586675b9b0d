import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.function.Function;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** A consumer with default settings: CLIENT BOOTSTRAP GROUP [KEY=VALUE ...]. It prints partitions and offsets. */
public final class Backlog {
    public static void main(String[] arguments) {
        var settings = new Properties();
        settings.put("bootstrap.servers", arguments[1]);
        settings.put("group.id", arguments[2]);
        for (int index = 3; index < arguments.length; index++) {
            String[] pair = arguments[index].split("=", 2);
            settings.put(pair[0], pair[1]);
        }
        var bytes = new ByteArrayDeserializer();
        if (arguments[0].equals("java-share")) {
            var consumer = new KafkaShareConsumer<>(settings, bytes, bytes);
            consumer.subscribe(List.of("backlog"));
            print(consumer::poll);
        } else {
            settings.put("auto.offset.reset", "earliest");
            var consumer = new KafkaConsumer<>(settings, bytes, bytes);
            consumer.subscribe(List.of("backlog"));
            print(consumer::poll);
        }
    }

    private static void print(Function<Duration, ConsumerRecords<byte[], byte[]>> poll) {
        while (true) {
            for (var record : poll.apply(Duration.ofSeconds(1))) {
                System.out.println(record.partition() + " " + record.offset());
            }
        }
    }
}
