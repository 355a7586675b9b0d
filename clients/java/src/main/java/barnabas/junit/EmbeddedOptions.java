package barnabas.junit;

import java.io.IOException;
import java.io.InputStream;
import java.io.StringReader;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.function.UnaryOperator;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.IntStream;
import org.springframework.core.io.DefaultResourceLoader;

/** Translates an {@link EmbeddedKafka} into the arguments of a test broker. */
final class EmbeddedOptions {
  private static final String ZOOKEEPER_BROKER = "org/springframework/kafka/test/EmbeddedKafkaZKBroker.class";
  private static final Pattern LOCAL_LISTENER =
      Pattern.compile("PLAINTEXT://(?:localhost|127\\.0\\.0\\.1|0\\.0\\.0\\.0|):(\\d{1,5})");
  private static final List<String> LISTENER_KEYS =
      List.of("listeners", "advertised.listeners", "listener.security.protocol.map", "inter.broker.listener.name");

  private EmbeddedOptions() {}

  static void apply(EmbeddedKafka given, UnaryOperator<String> resolver, TestBroker.Builder builder) {
    int count = given.count() == 1 ? given.value() : given.count();
    if (given.value() != 1 && given.value() != count) {
      throw Options.refusal("give either value or count");
    }
    if (count != 1) {
      builder.brokers(count);
    }
    for (String topic : given.topics()) {
      builder.topic(Options.resolveTopic(topic, resolver), given.partitions(), count);
    }
    if (given.zookeeperPort() != 0) {
      Output.warn("zookeeperPort has no effect: ZooKeeper is not used");
    }
    Map<String, String> config = properties(given, resolver);
    for (String key : List.of("log.dir", "log.dirs", "metadata.log.dir")) {
      if (config.remove(key) != null) {
        Output.warn(key + " has no effect: the data is in the temporary directories of TestBroker.logDirs()");
      }
    }
    int listenerPort = takeListenerPort(config);
    for (String key : LISTENER_KEYS) {
      if (config.containsKey(key)) {
        throw Options.refusal(
            "brokerProperties cannot have %s=%s; remove it, and add @Barnabas(port = ...) for a fixed port, "
                + "or @Barnabas(security = ...) for TLS or SASL",
            key, config.get(key));
      }
    }
    builder.argument("port", listenerPort != 0 ? listenerPort : firstPort(given, count));
    config.putIfAbsent("num.partitions", String.valueOf(given.partitions()));
    if (!config.containsKey("broker.id")) {
      config.putIfAbsent("node.id", "0");
    }
    config.forEach(builder::config);
  }

  private static Map<String, String> properties(EmbeddedKafka given, UnaryOperator<String> resolver) {
    Properties properties = new Properties();
    String location = resolver.apply(given.brokerPropertiesLocation());
    try {
      if (!location.isBlank()) {
        try (InputStream content = new DefaultResourceLoader().getResource(location).getInputStream()) {
          properties.load(content);
        }
        properties.replaceAll((key, value) -> resolver.apply((String) value));
      }
      for (String line : given.brokerProperties()) {
        properties.load(new StringReader(resolver.apply(line)));
      }
    } catch (IOException e) {
      throw Options.refusal("cannot read the brokerPropertiesLocation %s: %s", location, e.getMessage());
    }
    Map<String, String> config = new TreeMap<>();
    properties.forEach((key, value) -> config.put((String) key, ((String) value).strip()));
    return config;
  }

  /** Removes the settings that only choose a port, and returns it or 0. */
  private static int takeListenerPort(Map<String, String> config) {
    Matcher listener = LOCAL_LISTENER.matcher(config.getOrDefault("listeners", ""));
    if (!listener.matches()) {
      return 0;
    }
    String port = listener.group(1);
    config.remove("listeners");
    config.remove("port", port);
    Matcher advertised = LOCAL_LISTENER.matcher(config.getOrDefault("advertised.listeners", ""));
    if (advertised.matches() && advertised.group(1).equals(port)) {
      config.remove("advertised.listeners");
    }
    return Integer.parseInt(port);
  }

  private static int firstPort(EmbeddedKafka given, int count) {
    int[] ports = given.ports();
    if (Arrays.stream(ports).allMatch(port -> port == 0)) {
      return 0;
    }
    // Cached contexts with the same ports run side by side in Spring's KRaft mode, so they must here.
    if (given.kraft() || EmbeddedOptions.class.getClassLoader().getResource(ZOOKEEPER_BROKER) == null) {
      Output.warn("ports has no effect in KRaft mode, as in Spring; add @Barnabas(port = ...) for a fixed port");
      return 0;
    }
    if (!Arrays.equals(ports, IntStream.range(ports[0], ports[0] + count).toArray())) {
      throw Options.refusal("ports must be %d consecutive numbers, unlike %s", count, Arrays.toString(ports));
    }
    return ports[0];
  }

  /** Sets the system properties that Spring's broker sets, and returns what clears them again. */
  static Runnable publish(TestBroker broker) {
    EmbeddedKafka given = broker.options.embedded();
    if (given == null) {
      return () -> {};
    }
    List<String> names = List.of("spring.embedded.kafka.brokers", addressProperty(given));
    names.forEach(name -> System.setProperty(name, broker.bootstrapServers()));
    return () -> names.forEach(name -> System.getProperties().remove(name, broker.bootstrapServers()));
  }

  static String addressProperty(EmbeddedKafka given) {
    return given.bootstrapServersProperty().isBlank()
        ? "spring.kafka.bootstrap-servers"
        : given.bootstrapServersProperty();
  }
}
