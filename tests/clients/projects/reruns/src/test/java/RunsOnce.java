import barnabas.junit.Barnabas;
import barnabas.junit.TestBroker;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledIfSystemProperty;

@Barnabas
class RunsOnce {
  @Test
  @DisabledIfSystemProperty(named = "has.run", matches = "true")
  void disablesItself(TestBroker kafka) {
    System.setProperty("has.run", "true");
  }
}
