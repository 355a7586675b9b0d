package example;

import barnabas.junit.TestBroker;
import io.quarkus.test.common.QuarkusTestResourceLifecycleManager;
import java.util.Map;

public class KafkaResource implements QuarkusTestResourceLifecycleManager {
  private TestBroker kafka;

  @Override
  public Map<String, String> start() {
    kafka = TestBroker.builder().topic("orders", 1).topic("invoices", 1).start();
    return Map.of("kafka.bootstrap.servers", kafka.bootstrapServers());
  }

  @Override
  public void inject(TestInjector injector) {
    injector.injectIntoFields(kafka, new TestInjector.MatchesType(TestBroker.class));
  }

  @Override
  public void stop() {
    if (kafka != null) {
      kafka.close();
    }
  }
}
