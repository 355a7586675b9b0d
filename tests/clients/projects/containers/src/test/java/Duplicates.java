import barnabas.junit.Barnabas;
import barnabas.junit.TestBroker;
import org.junit.jupiter.api.Test;

@Barnabas
class Duplicates {
  @Test
  void placesAnOrder(TestBroker kafka) throws Exception {
    Orders.place(kafka, "orders", false);
  }
}
