package example;

import barnabas.junit.Barnabas;
import barnabas.junit.TestBroker;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.jdbc.core.JdbcTemplate;

/** It passes also if the payment is lost. The test that runs it reads the table. */
@SpringBootTest
@Barnabas(topics = "payments")
class PaymentsTest {
  @Autowired TestBroker kafka;
  @Autowired JdbcTemplate database;

  @Test
  void consumesAPayment() {
    database.update("delete from payments");
    kafka.produce("payments", "payment of ann");
    kafka.waitUntilConsumed("bookkeeping", "payments");
  }
}
