package example;

import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.util.backoff.FixedBackOff;

/** Stores each payment. It retries only the exception in the property `retried`, or else as Spring does. */
@SpringBootApplication
public class Payments {
  private final JdbcTemplate database;

  Payments(JdbcTemplate database) {
    this.database = database;
  }

  @Bean
  @ConditionalOnProperty("retried")
  static DefaultErrorHandler retryOnly(@Value("org.springframework.dao.${retried}") Class<? extends Exception> retried) {
    var handler = new DefaultErrorHandler(new FixedBackOff(200, FixedBackOff.UNLIMITED_ATTEMPTS));
    handler.defaultFalse();
    handler.addRetryableExceptions(retried);
    return handler;
  }

  @KafkaListener(topics = "payments", groupId = "bookkeeping")
  public void store(String id) {
    database.update("insert into payments (id) values (?) on conflict do nothing", id);
  }
}
