package example;

import barnabas.junit.TestBroker;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.annotation.Import;

/** test_java_frameworks.py adds the configuration from the manual. */
@SpringBootTest(properties = "spring.kafka.security.protocol=PLAINTEXT")
@Import(KafkaConfiguration.class)
class ServiceConnectionTest {
  @Test
  void theConnectionOverridesTheAddressesInTheApplicationsFile(@Autowired TestBroker kafka) {
    Billing.assertUses(kafka);
  }
}
