import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * A producer and a consumer with default settings that print what happens to each record.
 *
 * <p>Arguments: BOOTSTRAP TOPICS PARTITIONS PAUSE_US [GROUP]. Without a group there is no consumer. A line
 * on standard input stops the producer, and the end of the input ends the program. The system property
 * "refresh" adds a second producer with that metadata.max.age.ms.
 */
public final class CheckedClients {
    private static volatile boolean producing = true;

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        String bootstrap = arguments[0];
        List<String> topics = List.of(arguments[1].split(","));
        int partitions = Integer.parseInt(arguments[2]);
        long pauseUs = Long.parseLong(arguments[3]);
        Map<String, Object> defaults = Map.of("bootstrap.servers", bootstrap);
        new Thread(() -> produce("java", defaults, topics, partitions, pauseUs)).start();
        String refreshMs = System.getProperty("refresh");
        if (refreshMs != null) {
            Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "metadata.max.age.ms", refreshMs);
            new Thread(() -> produce("refreshing", config, topics, partitions, pauseUs)).start();
        }
        if (arguments.length > 4) {
            new Thread(() -> consume(bootstrap, topics, arguments[4])).start();
        }
        var input = new BufferedReader(new InputStreamReader(System.in));
        while (input.readLine() != null) {
            producing = false;
        }
        Runtime.getRuntime().halt(0);
    }

    private static void produce(
            String name, Map<String, Object> settings, List<String> topics, int partitions, long pauseUs) {
        Map<String, Object> config = withLogin(settings);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (int number = 0; producing; number++) {
                String topic = topics.get(number / partitions % topics.size());
                String value = name + ":" + number;
                producer.send(new ProducerRecord<>(topic, number % partitions, null, value), (at, error) -> {
                    if (error == null) {
                        print("acknowledged", topic, at.partition(), at.offset(), value);
                    } else {
                        print("failed", topic, at.partition(), -1, value);
                        System.out.println("error " + error.toString().replace('\n', ' '));
                    }
                });
                LockSupport.parkNanos(pauseUs * 1000);
            }
        }
        System.out.println("flushed");
    }

    private static void consume(String bootstrap, List<String> topics, String group) {
        Map<String, Object> config =
            withLogin(Map.of("bootstrap.servers", bootstrap, "group.id", group, "auto.offset.reset", "earliest"));
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(topics);
            while (true) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    print("read", record.topic(), record.partition(), record.offset(), record.value());
                }
            }
        }
    }

    /** Adds the system properties that begin with "client.". */
    private static Map<String, Object> withLogin(Map<String, Object> settings) {
        var config = new HashMap<>(settings);
        for (String name : System.getProperties().stringPropertyNames()) {
            if (name.startsWith("client.")) {
                config.put(name.substring("client.".length()), System.getProperty(name));
            }
        }
        return config;
    }

    private static void print(String event, String topic, int partition, long offset, String value) {
        System.out.println(event + " " + topic + " " + partition + " " + offset + " " + value);
    }
}
