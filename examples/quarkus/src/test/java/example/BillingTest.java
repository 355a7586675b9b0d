package example;

import static org.junit.jupiter.api.Assertions.assertEquals;

import barnabas.junit.TestBroker;
import io.quarkus.test.common.QuarkusTestResource;
import io.quarkus.test.junit.QuarkusTest;
import java.util.List;
import org.junit.jupiter.api.Test;

@QuarkusTest
@QuarkusTestResource(KafkaResource.class)
class BillingTest {
  TestBroker kafka;

  @Test
  void anOrderGetsAnInvoice() {
    kafka.produce("orders", "one");

    kafka.waitForRecords("invoices", 1);
    assertEquals(List.of("invoice for one"), kafka.values("invoices"));
  }
}
