package example;

import static org.assertj.core.api.Assertions.assertThat;

import barnabas.junit.TestBroker;
import java.util.UUID;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;

@SpringBootApplication
class Billing {
  private final KafkaTemplate<String, String> template;

  Billing(KafkaTemplate<String, String> template) {
    this.template = template;
  }

  @KafkaListener(topics = "orders", groupId = "billing")
  void invoice(String order) throws Exception {
    template.send("invoices", order).get();
  }

  static void assertUses(TestBroker kafka) {
    int before = kafka.records("invoices").size();
    String order = UUID.randomUUID().toString();
    kafka.produce("orders", order);
    kafka.waitForRecords("invoices", before + 1);
    assertThat(kafka.values("invoices")).contains(order);
  }
}
