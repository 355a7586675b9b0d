import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * BOOTSTRAP TOPIC_AND_GROUP COUNT ACQUIRE_MODE: prints COUNT deliveries as value:count. A record's value names
 * its AcknowledgeType; a renewed record is accepted when it is returned again.
 */
public class ShareWorker {
    public static void main(String[] args) {
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "group.id", args[1],
            "share.acknowledgement.mode", "explicit", "share.acquire.mode", args[3], "max.poll.records", "2",
            "fetch.max.wait.ms", "50");
        var renewed = new HashSet<Long>();
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(args[1]));
            for (int left = Integer.parseInt(args[2]); left > 0; ) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    System.out.println(record.value() + ":" + record.deliveryCount().get());
                    var type = AcknowledgeType.valueOf(record.value());
                    boolean isBack = type == AcknowledgeType.RENEW && !renewed.add(record.offset());
                    consumer.acknowledge(record, isBack ? AcknowledgeType.ACCEPT : type);
                    left--;
                }
                consumer.commitSync().values().forEach(error -> error.ifPresent(cause -> { throw cause; }));
            }
        }
    }
}
