import com.google.gson.Gson;
import com.google.gson.JsonParseException;
import com.zaxxer.hikari.HikariDataSource;
import java.net.URI;
import java.util.Map;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.listener.CommonContainerStoppingErrorHandler;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.util.backoff.FixedBackOff;

/**
 * Credits payments to wallets in PostgreSQL. The argument is one of the bugs "no_inbox" and
 * "container_stops", or their twin "patient_inbox".
 */
@EnableKafka
public class SpringWallets {
  static final HikariDataSource POOL = new HikariDataSource();
  static String name;

  final Gson gson = new Gson();
  final JdbcTemplate jdbc = new JdbcTemplate(POOL);
  final TransactionTemplate transaction = new TransactionTemplate(new JdbcTransactionManager(POOL));

  record Payment(int id, String account, int amount) {}

  @Bean
  ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory() {
    String brokers = System.getenv("KAFKA_BOOTSTRAP_SERVERS");
    Map<String, Object> config =
        Map.of("bootstrap.servers", brokers, "auto.offset.reset", "earliest");
    var text = new StringDeserializer();
    var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
    factory.setConsumerFactory(new DefaultKafkaConsumerFactory<>(config, text, text));
    factory.setCommonErrorHandler(
        name.equals("container_stops")
            ? new CommonContainerStoppingErrorHandler()
            : new DefaultErrorHandler(new FixedBackOff(500, FixedBackOff.UNLIMITED_ATTEMPTS)));
    return factory;
  }

  @KafkaListener(topics = "payments", groupId = "accounts")
  void receive(String value) {
    Payment payment = decode(value);
    if (payment == null) {
      System.out.println("skipping a record that is not a payment");
      return;
    }
    transaction.executeWithoutResult(
        status -> {
          if (name.equals("no_inbox") || isNew(payment)) {
            jdbc.update(
                "INSERT INTO wallets VALUES (?, ?) ON CONFLICT (account)"
                    + " DO UPDATE SET balance = wallets.balance + excluded.balance",
                payment.account(),
                payment.amount());
          }
        });
  }

  Payment decode(String value) {
    try {
      return gson.fromJson(value, Payment.class);
    } catch (JsonParseException error) {
      return null;
    }
  }

  boolean isNew(Payment payment) {
    return jdbc.update("INSERT INTO inbox VALUES (?) ON CONFLICT DO NOTHING", payment.id()) == 1;
  }

  public static void main(String[] arguments) throws InterruptedException {
    name = arguments[0];
    URI url = URI.create(System.getenv("DATABASE_URL"));
    POOL.setJdbcUrl("jdbc:postgresql://" + url.getHost() + ":" + url.getPort() + url.getPath());
    POOL.setUsername(url.getUserInfo().split(":")[0]);
    POOL.setPassword(url.getUserInfo().split(":")[1]);
    POOL.setMaximumPoolSize(3);
    new AnnotationConfigApplicationContext(SpringWallets.class).registerShutdownHook();
    Thread.currentThread().join(); // as a web server keeps the process alive
  }
}
