import java.io.IOException;
import java.time.Duration;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serde;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.KGroupedStream;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.kstream.SessionWindows;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.kstream.WindowedSerdes;

/**
 * Counts the records of the topic "visits" by minute and by session, both for each key and for each key's length.
 *
 * <p>Its arguments are the bootstrap servers and a state directory. It ends with its standard input.
 */
public final class WindowedCounts {
    private static final Duration MINUTE = Duration.ofMinutes(1);
    private static final Duration GRACE = Duration.ofHours(1);

    private WindowedCounts() {}

    public static void main(String[] arguments) throws IOException {
        Properties properties = new Properties();
        properties.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, arguments[0]);
        properties.put(StreamsConfig.APPLICATION_ID_CONFIG, "windowed-counts");
        properties.put(StreamsConfig.STATE_DIR_CONFIG, arguments[1]);
        properties.put(StreamsConfig.STATESTORE_CACHE_MAX_BYTES_CONFIG, 0);

        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> visits = builder.stream("visits", Consumed.with(Serdes.String(), Serdes.String()));
        count(visits.groupByKey(), Serdes.String(), "names");
        count(visits.groupBy((name, page) -> (long) name.length(), Grouped.with(Serdes.Long(), Serdes.String())),
                Serdes.Long(), "lengths");
        try (KafkaStreams streams = new KafkaStreams(builder.build(), properties)) {
            streams.start();
            System.in.readAllBytes();
        }
    }

    private static <K> void count(KGroupedStream<K, String> visits, Serde<K> keys, String prefix) {
        visits.windowedBy(TimeWindows.ofSizeAndGrace(MINUTE, GRACE)).count().toStream().to(prefix + "-by-minute",
                Produced.with(new WindowedSerdes.TimeWindowedSerde<>(keys, MINUTE.toMillis()), Serdes.Long()));
        visits.windowedBy(SessionWindows.ofInactivityGapAndGrace(MINUTE, GRACE)).count().toStream().to(prefix + "-by-session",
                Produced.with(new WindowedSerdes.SessionWindowedSerde<>(keys), Serdes.Long()));
    }
}
