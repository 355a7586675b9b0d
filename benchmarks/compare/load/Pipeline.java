import java.io.*;
import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/**
 * The Java counterpart of rdkafka.c. Each input line is one run, with tab-separated arguments:
 * BOOTSTRAP TOPIC PARTITIONS RECORDS_FILE SECONDS [PRODUCER_SETTING VALUE]
 *
 * With the setting committing.groups, that many groups commit after each poll, as Spring's listeners do. A second
 * setting, rate, limits the records per second. With waits, each send waits for its acknowledgement. With
 * transaction.records, the producer commits a transaction after so many records.
 */
public class Pipeline {
    static final int LAG_MAX = 50_000;
    static final byte[] TYPE = "order".getBytes();
    volatile long received, total = Long.MAX_VALUE;
    int committingGroups, rate, transactionRecords;
    boolean waits;

    public static void main(String[] unused) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> check(error));
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) new Pipeline().run(line.split("\t"));
    }

    static void check(Throwable error) {
        if (error == null) return;
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    void run(String[] args) throws Exception {
        String topic = args[1];
        int partitions = Integer.parseInt(args[2]);
        byte[][][] records = Files.readAllLines(Path.of(args[3])).stream()
            .map(line -> Arrays.stream(line.split("\t")).map(String::getBytes).toArray(byte[][]::new))
            .toArray(byte[][][]::new);
        long duration = (long) (Double.parseDouble(args[4]) * 1e9);
        long deadline = System.nanoTime() + duration + 30_000_000_000L;
        Map<String, Object> producing = new HashMap<>(Map.of("bootstrap.servers", args[0]));
        for (int i = 5; i < args.length; i += 2) {
            if (args[i].equals("committing.groups")) committingGroups = Integer.parseInt(args[i + 1]);
            else if (args[i].equals("rate")) rate = Integer.parseInt(args[i + 1]);
            else if (args[i].equals("waits")) waits = Boolean.parseBoolean(args[i + 1]);
            else if (args[i].equals("transaction.records")) transactionRecords = Integer.parseInt(args[i + 1]);
            else producing.put(args[i], args[i + 1]);
        }
        if (transactionRecords > 0) producing.put("transactional.id", topic);
        var consumers = new ArrayList<KafkaConsumer<byte[], byte[]>>();
        double seconds;
        try (var producer = new KafkaProducer<>(producing, new ByteArraySerializer(), new ByteArraySerializer())) {
            if (transactionRecords > 0) {
                producer.initTransactions();
                producer.beginTransaction();
            }
            // The clock starts once a record has come through every partition.
            for (int i = 0; i < partitions; i++) producer.send(new ProducerRecord<>(topic, i, null, TYPE));
            for (int i = 0; i < Math.max(1, committingGroups); i++) {
                Map<String, Object> consuming = Map.of("bootstrap.servers", args[0], "group.id", topic + "-" + i,
                    "auto.offset.reset", "earliest", "enable.auto.commit", committingGroups == 0);
                var consumer = new KafkaConsumer<>(consuming, new ByteArrayDeserializer(), new ByteArrayDeserializer());
                consumers.add(consumer);
                consumer.subscribe(List.of(topic));
                for (int seen = 0; seen < partitions; ) seen += poll(consumer, deadline);
            }
            long start = System.nanoTime();
            var threads = new ArrayList<>(List.of(new Thread(() -> produce(producer, topic, records, start + duration))));
            for (var other : consumers.subList(1, consumers.size()))
                threads.add(new Thread(() -> { for (long seen = 0; seen < total; ) seen += poll(other, deadline); }));
            threads.forEach(Thread::start);
            while (received < total) received += poll(consumers.get(0), deadline);
            for (var thread : threads) thread.join();
            seconds = (System.nanoTime() - start) / 1e9;
            // Completes the parked fetch, which closing the consumer would wait for.
            producer.send(new ProducerRecord<>(topic, TYPE));
            if (transactionRecords > 0) producer.commitTransaction();
            for (var consumer : consumers) consumer.close();
        }
        System.out.println("{\"records\": " + total + ", \"records_per_s\": " + total / seconds + "}");
    }

    int poll(KafkaConsumer<byte[], byte[]> consumer, long deadline) {
        if (System.nanoTime() > deadline) throw new IllegalStateException("records did not arrive");
        var records = consumer.poll(Duration.ofMillis(10));
        if (committingGroups > 0 && !records.isEmpty()) consumer.commitSync(records.nextOffsets());
        return records.count();
    }

    void produce(Producer<byte[], byte[]> producer, String topic, byte[][][] records, long end) {
        long sent = 0, start = System.nanoTime();
        for (; System.nanoTime() < end; sent++) {
            while (sent - received >= LAG_MAX || (rate > 0 && sent * 1e9 / rate > System.nanoTime() - start))
                java.util.concurrent.locks.LockSupport.parkNanos(200_000);
            byte[][] fields = records[(int) (sent % records.length)];
            var record = new ProducerRecord<>(topic, fields[0], fields[1]);
            record.headers().add("trace", fields[2]).add("type", TYPE);
            var sending = producer.send(record, (metadata, error) -> check(error));
            try {
                if (waits) sending.get();
            } catch (Exception error) {
                check(error);
            }
            if (transactionRecords > 0 && (sent + 1) % transactionRecords == 0) {
                producer.commitTransaction();
                producer.beginTransaction();
            }
        }
        total = sent;
    }
}
