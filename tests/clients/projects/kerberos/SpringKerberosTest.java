package example;

import barnabas.junit.Barnabas;
import barnabas.junit.TestBroker;
import org.junit.jupiter.api.Test;
import org.springframework.boot.test.context.SpringBootTest;

/** Runs in the project `spring`. With Kerberos, the broker's host is localhost. */
@SpringBootTest(properties = "spring.kafka.bootstrap-servers=${spring.embedded.kafka.brokers}")
@Barnabas(kerberos = true, topics = {"orders", "invoices"})
class SpringKerberosTest {
  @Test
  void theApplicationLogsIn(TestBroker kafka) {
    Billing.assertUses(kafka);
  }
}
