import java.io.IOException;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.LogAndContinueExceptionHandler;
import org.apache.kafka.streams.errors.LogAndContinueProcessingExceptionHandler;
import org.apache.kafka.streams.kstream.Consumed;

/** Fails on each record of `orders`: in the deserializer unless it has four bytes, or else after a map. */
public class FailingStream {
    public static void main(String[] arguments) throws InterruptedException {
        var config = new Properties();
        config.put("application.id", "failing");
        config.put("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"));
        config.put("state.dir", arguments[0]);
        config.put("errors.dead.letter.queue.topic.name", "orders-dlq");
        config.put("deserialization.exception.handler", LogAndContinueExceptionHandler.class);
        config.put("processing.exception.handler", LogAndContinueProcessingExceptionHandler.class);
        var builder = new StreamsBuilder();
        builder.stream("orders", Consumed.with(Serdes.String(), Serdes.Integer()))
                .mapValues(value -> "mapped")
                .foreach((key, value) -> {
                    throw new IllegalStateException("outer", new IOException("down"));
                });
        new KafkaStreams(builder.build(), config).start();
        Thread.currentThread().join();
    }
}
