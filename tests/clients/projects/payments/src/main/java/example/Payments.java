package example;

import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Profile;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.util.backoff.FixedBackOff;

/** Stores each payment. Unless it is patient, it gives one up at the first failure. */
@SpringBootApplication
public class Payments {
  private final JdbcTemplate database;

  Payments(JdbcTemplate database) {
    this.database = database;
  }

  @Bean
  @Profile("patient")
  static DefaultErrorHandler retryForever() {
    return new DefaultErrorHandler(new FixedBackOff(200, FixedBackOff.UNLIMITED_ATTEMPTS));
  }

  @Bean
  @Profile("!patient")
  static DefaultErrorHandler neverRetry() {
    return new DefaultErrorHandler(new FixedBackOff(0, 0));
  }

  @Transactional
  @KafkaListener(topics = "payments", groupId = "bookkeeping", properties = "fetch.max.wait.ms=50")
  public void store(String id) {
    database.update("merge into payments values (?)", id);
  }
}
