package example;

import static org.assertj.core.api.Assertions.assertThat;

import barnabas.junit.EmbeddedKafka;
import barnabas.junit.Explore;
import barnabas.junit.TestBroker;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.KafkaTemplate;

@EmbeddedKafka(partitions = 1, topics = {"orders", "invoices"})
abstract class BillingTest {
  @Autowired KafkaTemplate<String, String> template;
  @Autowired TestBroker kafka;

  @Test
  void billsEachOrder() {
    List<String> customers = List.of("ann", "bob", "<i>eve</i>");
    customers.forEach(one -> template.send("orders", one, "order of " + one));
    template.flush();
    kafka.waitUntilConsumed("billing", "orders");
    assertThat(kafka.values("invoices")).containsAll(customers.stream().map(one -> "invoice for order of " + one).toList());
  }
}

@SpringBootTest(properties = "careless=true")
class CarelessTest extends BillingTest {}

@SpringBootTest
class CarefulTest extends BillingTest {}

@SpringBootTest(properties = "careless=true")
@Explore(accept = "lost")
class AcceptingTest extends BillingTest {}
