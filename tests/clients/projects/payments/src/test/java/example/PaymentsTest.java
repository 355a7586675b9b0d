package example;

import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import barnabas.junit.ConfluentKafkaContainer;
import barnabas.junit.KafkaContainer;
import com.zaxxer.hikari.HikariDataSource;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.test.context.TestConfiguration;
import org.springframework.boot.testcontainers.service.connection.ServiceConnection;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.ActiveProfiles;
import org.testcontainers.junit.jupiter.Container;
import org.testcontainers.junit.jupiter.Testcontainers;

/** The test writes too: in its method, in Awaitility's thread and in a listener. None of that may get a fault. */
@SpringBootTest
@DirtiesContext
@Import(PaymentsTest.Observer.class)
abstract class PaymentsTest {
  @Autowired KafkaTemplate<String, String> template;
  @Autowired JdbcTemplate database;
  @Autowired HikariDataSource pool;

  static class Observer {
    @Autowired JdbcTemplate database;

    @KafkaListener(topics = "payments", groupId = "observer")
    void note(String id) {
      database.update("insert into notes values (?)", id);
    }
  }

  @Test
  void storesAPayment() {
    assertThat(pool.getJdbcUrl()).startsWith("jdbc:h2:");
    if (System.getProperty("barnabas.explore") == null && System.getProperty("barnabas.fault") == null) {
      assertThat(pool).isExactlyInstanceOf(HikariDataSource.class);
    }
    database.update("insert into notes values ('sending')");
    template.send("payments", "ann", "payment of ann");
    await().atMost(Duration.ofSeconds(30)).until(this::stored, List.of("payment of ann")::equals);
  }

  private List<String> stored() {
    database.update("insert into notes values ('waiting')");
    return database.queryForList("select id from payments", String.class);
  }
}

@Testcontainers
class HastyTest extends PaymentsTest {
  @Container @ServiceConnection static final KafkaContainer KAFKA = new KafkaContainer("apache/kafka");
}

@ActiveProfiles("patient")
class PatientTest extends PaymentsTest {
  @TestConfiguration
  static class Containers {
    @Bean
    @ServiceConnection
    ConfluentKafkaContainer kafka() {
      return new ConfluentKafkaContainer("confluentinc/cp-kafka:7.6.1");
    }
  }
}
