import java.io.IOException;
import java.time.Duration;
import java.util.Arrays;
import java.util.Locale;
import java.util.Properties;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.InvalidTxnStateException;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.processor.StateRestoreListener;
import org.apache.kafka.streams.processor.internals.DefaultKafkaClientSupplier;
import org.apache.kafka.streams.state.KeyValueStore;

/**
 * Counts words: lines in, counts out, through a repartition topic into a store with a changelog topic.
 *
 * Arguments: bootstrap server, application id, state directory, topic of lines, topic of counts, and a
 * processing guarantee when it is not to be at_least_once. It says
 * "running", and "restored NUMBER" for each store that was read back from its changelog; it ends cleanly with
 * its standard input. With -Ddefaults=true it leaves all other settings at their defaults, and with
 * -Dprotocol=streams it joins a streams group. With -Dlate=true its first commit waits until the transaction has timed out.
 * With -Dreplace=true it replaces a thread whose commit got INVALID_TXN_STATE, and says "replaced". After any other
 * error it stops, as by default, and says "failed".
 */
public final class WordCount implements StateRestoreListener {
    private WordCount() {}

    public static void main(String[] arguments) throws IOException {
        Properties properties = new Properties();
        properties.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, arguments[0]);
        properties.put(StreamsConfig.APPLICATION_ID_CONFIG, arguments[1]);
        properties.put(StreamsConfig.STATE_DIR_CONFIG, arguments[2]);
        properties.put(StreamsConfig.NUM_STREAM_THREADS_CONFIG, 2);
        properties.put(StreamsConfig.COMMIT_INTERVAL_MS_CONFIG, 200);
        properties.put(StreamsConfig.STATESTORE_CACHE_MAX_BYTES_CONFIG, 0);
        properties.put(StreamsConfig.consumerPrefix("auto.offset.reset"), "earliest");
        // Its members do not leave when they are closed, so a restart waits until their sessions have ended.
        properties.put(StreamsConfig.consumerPrefix("session.timeout.ms"), 6000);
        properties.put(StreamsConfig.consumerPrefix("heartbeat.interval.ms"), 500);

        if (Boolean.getBoolean("defaults")) {
            properties.keySet().retainAll(Arrays.asList(
                    StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, StreamsConfig.APPLICATION_ID_CONFIG,
                    StreamsConfig.STATE_DIR_CONFIG));
        }
        if (arguments.length > 5) {
            properties.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, arguments[5]);
        }

        if (System.getProperty("protocol", "classic").equals("streams")) {
            // The broker's group configs set the timeouts.
            properties.remove(StreamsConfig.consumerPrefix("session.timeout.ms"));
            properties.remove(StreamsConfig.consumerPrefix("heartbeat.interval.ms"));
            properties.put(StreamsConfig.GROUP_PROTOCOL_CONFIG, "streams");
        }

        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(arguments[3], Consumed.with(Serdes.String(), Serdes.String()))
                .flatMapValues(line -> Arrays.asList(line.toLowerCase(Locale.ROOT).split(" ")))
                .groupBy((key, word) -> word, Grouped.with("words", Serdes.String(), Serdes.String()))
                .count(Materialized.<String, Long, KeyValueStore<Bytes, byte[]>>as("counts"))
                .toStream()
                .mapValues(String::valueOf)
                .to(arguments[4], Produced.with(Serdes.String(), Serdes.String()));
        KafkaStreams streams = new KafkaStreams(builder.build(), properties,
                Boolean.getBoolean("late") ? new LateCommit() : new DefaultKafkaClientSupplier());
        if (Boolean.getBoolean("replace")) {
            streams.setUncaughtExceptionHandler(WordCount::replaceAfterLateCommit);
        }
        streams.setGlobalStateRestoreListener(new WordCount());
        streams.setStateListener((now, before) -> {
            if (now == KafkaStreams.State.RUNNING) {
                System.out.println("running");
            } else if (now == KafkaStreams.State.ERROR) {
                System.out.println("failed");
            }
        });
        streams.start();
        while (System.in.read() >= 0) {
            Thread.onSpinWait();
        }
        boolean closed = streams.close(Duration.ofSeconds(30));
        System.exit(closed ? 0 : 1);
    }

    private static StreamThreadExceptionResponse replaceAfterLateCommit(Throwable error) {
        for (Throwable one = error; one != null; one = one.getCause()) {
            if (one.getCause() instanceof InvalidTxnStateException && one.toString().contains("commit a transaction")) {
                System.out.println("replaced");
                return StreamThreadExceptionResponse.REPLACE_THREAD;
            }
        }
        return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
    }

    @Override
    public void onRestoreStart(TopicPartition partition, String store, long from, long to) {}

    @Override
    public void onBatchRestored(TopicPartition partition, String store, long to, long count) {}

    @Override
    public void onRestoreEnd(TopicPartition partition, String store, long count) {
        System.out.println("restored " + count);
    }
}
