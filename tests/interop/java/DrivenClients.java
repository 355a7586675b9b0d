import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Producers and consumers that a test drives, each on a thread. tests/backup/driven.py has the protocol. */
public final class DrivenClients {
    private static final Duration POLL = Duration.ofMillis(200);

    private final String name;
    private final Map<String, Object> config = new HashMap<>();
    private final BlockingQueue<String[]> commands = new LinkedBlockingQueue<>();

    private DrivenClients(String name) {
        this.name = name;
    }

    public static void main(String[] arguments) throws Exception {
        var clients = new HashMap<String, DrivenClients>();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            if (words[1].equals("start")) {
                var client = new DrivenClients(words[0]);
                clients.put(words[0], client);
                new Thread(() -> client.run(words), words[0]).start();
            } else {
                clients.get(words[0]).commands.add(words);
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private void run(String[] words) {
        String role = words[2];
        String topic = words[3];
        config.put("client.id", name);
        for (int index = 4; index < words.length; index++) {
            String[] setting = words[index].split("=", 2);
            config.put(setting[0], setting[1]);
        }
        try {
            switch (role) {
                case "producer" -> produce(topic);
                case "consumer", "assigned" -> consume(topic, role.equals("consumer"));
                case "share" -> share(topic);
                default -> throw new IllegalArgumentException(role);
            }
        } catch (Exception error) {
            error.printStackTrace();
            report("failed " + describe(error));
        }
        report("closed");
    }

    private void produce(String topic) throws InterruptedException {
        boolean isTransactional = config.containsKey("transactional.id");
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            if (isTransactional) {
                producer.initTransactions();
            }
            report("ready");
            boolean isDoomed = false;
            for (String[] words = commands.take(); !words[1].equals("stop"); words = commands.take()) {
                switch (words[1]) {
                    case "begin" -> {
                        producer.beginTransaction();
                        isDoomed = false;
                    }
                    case "send" -> isDoomed |= !send(producer, topic, Integer.parseInt(words[2]), words[3]);
                    default -> end(producer, words[1].equals("commit") && !isDoomed);
                }
            }
        }
    }

    private boolean send(KafkaProducer<String, String> producer, String topic, int partition, String key) {
        try {
            producer.send(new ProducerRecord<>(topic, partition, key, key), (stored, error) -> report(
                error == null ? "acknowledged " + key + " " + stored.offset() : "refused " + key + " " + describe(error)));
            return true;
        } catch (KafkaException error) {
            report("refused " + key + " " + describe(error));
            return false;
        }
    }

    /** After a fatal error the abort throws too, which ends the client. */
    private void end(KafkaProducer<String, String> producer, boolean commits) {
        if (commits) {
            try {
                producer.commitTransaction();
                report("committed");
                return;
            } catch (KafkaException error) {
                report("error " + describe(error));
            }
        }
        producer.abortTransaction();
        report("aborted");
    }

    private void consume(String topic, boolean subscribes) {
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            if (subscribes) {
                consumer.subscribe(List.of(topic));
            } else {
                consumer.assign(
                    consumer.partitionsFor(topic).stream().map(one -> new TopicPartition(topic, one.partition())).toList());
            }
            while (commands.isEmpty()) {
                reportRead(consumer.poll(POLL));
            }
        }
    }

    private void share(String topic) {
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (commands.isEmpty()) {
                reportRead(consumer.poll(POLL));
            }
        }
    }

    private void reportRead(ConsumerRecords<String, String> records) {
        for (var record : records) {
            report("read " + record.key() + " " + record.value());
        }
    }

    private static String describe(Throwable error) {
        while (error.getClass() == KafkaException.class && error.getCause() != null) {
            error = error.getCause();
        }
        return (error.getClass().getSimpleName() + ": " + error.getMessage()).replace('\n', ' ');
    }

    private void report(String event) {
        System.out.println(name + " " + event);
    }
}
