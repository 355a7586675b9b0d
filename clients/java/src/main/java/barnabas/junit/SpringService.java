package barnabas.junit;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.springframework.context.ApplicationEvent;
import org.springframework.context.ApplicationListener;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.event.ContextClosedEvent;
import org.springframework.context.event.ContextRefreshedEvent;
import org.springframework.util.ClassUtils;

/** Declares a Spring context to its broker as the service under exploration, with its groups and its writes. */
final class SpringService implements ApplicationListener<ApplicationEvent> {
  private final ConfigurableApplicationContext context;
  private final SpringTestCode testCode;
  private final SpringDataSources dataSources;
  private final boolean hasSpringKafka = ClassUtils.isPresent("org.springframework.kafka.event.KafkaEvent", null);

  /** On the thread of a listener container, whether its listener is the service's. */
  private final ThreadLocal<Boolean> isServiceListener = new ThreadLocal<>();

  private List<Node> brokers = List.of();
  private volatile boolean isRefreshed;

  SpringService(ConfigurableApplicationContext context, SpringTestCode testCode) {
    this.context = context;
    this.testCode = testCode;
    dataSources = new SpringDataSources(context.getBeanFactory(), this::brokerOfWrite);
  }

  /** Returns whether `barnabas run` records histories. A context must know that before it has a broker to ask. */
  static boolean isCommandExplored() {
    String trial = System.getenv("BARNABAS_TRIAL_DIR");
    return trial != null && Files.isDirectory(Path.of(trial, "histories"));
  }

  void install() {
    context.addApplicationListener(this);
    context.getBeanFactory().addBeanPostProcessor(dataSources);
  }

  @Override
  public void onApplicationEvent(ApplicationEvent event) {
    if (event instanceof ContextRefreshedEvent refreshed) {
      declare(hasSpringKafka ? SpringGroups.ofStreams(refreshed.getApplicationContext()) : List.of());
      isRefreshed |= refreshed.getApplicationContext() == context;
    } else if (event instanceof ContextClosedEvent closed && closed.getApplicationContext() == context) {
      if (Rerun.number() == 0) { // under `barnabas run`, the last moment with listeners and a database
        brokers().forEach(broker -> broker.send("settle", Map.of()));
      }
    } else if (hasSpringKafka) {
      SpringGroups.startingListener(event).ifPresent(this::noteListener);
    }
  }

  private void noteListener(SpringGroups.Listener listener) {
    boolean isOfService = !testCode.includes(listener.type());
    isServiceListener.set(isOfService);
    if (isOfService && listener.group() != null) {
      declare(List.of(listener.group()));
    }
  }

  private void declare(List<String> groups) {
    List<Node> candidates = brokers();
    candidates.forEach(broker -> broker.send("declare_service", Map.of("groups", groups)));
    if (candidates.size() == 1) {
      dataSources.observeWith(candidates.get(0));
    }
  }

  /** Returns the broker that records a write on this thread, or null if the write is not the service's. */
  private Node brokerOfWrite() {
    Boolean isListener = isServiceListener.get();
    if (isListener != null ? !isListener : testCode.isOnStack()) {
      return null;
    }
    List<Node> candidates = brokers();
    return candidates.size() == 1 ? candidates.get(0) : null;
  }

  /** Returns the open brokers that this context may use. A broker that starts after the context is not one. */
  private synchronized List<Node> brokers() {
    List<Node> open = Rerun.brokers();
    if (!isRefreshed) {
      TestBroker linked = SpringCustomizer.linkedBroker(context);
      brokers = open.stream().filter(broker -> linked == null || broker.handle == linked.handle).toList();
    }
    return brokers.stream().filter(open::contains).toList();
  }
}
