import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.streams.processor.internals.DefaultKafkaClientSupplier;

/** Holds back an application's first commit until the coordinator has aborted that transaction. */
final class LateCommit extends DefaultKafkaClientSupplier {
    private final AtomicBoolean isFirst = new AtomicBoolean(true);

    @Override
    public Producer<byte[], byte[]> getProducer(Map<String, Object> config) {
        return new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer()) {
            @Override
            public void commitTransaction() {
                if (isFirst.getAndSet(false)) {
                    waitForAbort(config.get("bootstrap.servers"), (String) config.get("transactional.id"));
                }
                super.commitTransaction();
            }
        };
    }

    private static void waitForAbort(Object servers, String id) {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", servers))) {
            while (admin.describeTransactions(List.of(id)).description(id).get().state() != TransactionState.COMPLETE_ABORT) {
                Thread.sleep(200);
            }
        } catch (InterruptedException | ExecutionException error) {
            throw new IllegalStateException(error);
        }
    }
}
