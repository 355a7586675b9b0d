package barnabas.junit;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.function.Consumer;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Translates the environment of a Kafka container into the arguments of a test broker.
 *
 * <p>In Testcontainers, clients use the listener named PLAINTEXT, whatever its protocol, and BROKER and CONTROLLER
 * are internal. A test broker names its client listener after the protocol, and sets up its own internal ones.
 */
final class ContainerVariables {
  private static final Set<String> CONTAINER_LISTENERS = Set.of("PLAINTEXT", "BROKER", "CONTROLLER");
  private static final String CLIENT_PREFIX = "listener.name.plaintext.";
  private static final String MECHANISMS = "sasl.enabled.mechanisms";
  private static final String PLAIN_JAAS = "plain.sasl.jaas.config";
  private static final String PLAIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule";
  private static final String ZOOKEEPER_AUTHORIZER = "kafka.security.authorizer.AclAuthorizer";
  private static final Pattern JAAS_OPTION =
      Pattern.compile(
          "(?s)/\\*.*?\\*/|//[^\\r\\n]*|([^\\s=/]+)\\s*=\\s*(?:\"((?:\\\\.|[^\"\\\\])*)\"|'([^']*)'|([^\\s;/]+))");
  private static final Pattern INTERNAL_KEY =
      Pattern.compile(
          "listener\\.name\\.(broker|controller)\\..*|inter\\.broker\\.listener\\.name"
              + "|(security|sasl\\.mechanism)\\.(inter\\.broker|controller)\\.protocol|advertised\\.listeners"
              + "|process\\.roles|controller\\.(listener\\.names|quorum\\.voters|quorum\\.bootstrap\\.servers)"
              + "|log\\.dirs?|metadata\\.log\\.dir");

  private final Map<String, String> config = new TreeMap<>();

  /** The settings of the client listener, without their prefix. */
  private final Map<String, String> clientListener = new TreeMap<>();

  private final List<String> internalNames = new ArrayList<>();
  private String protocol = "PLAINTEXT";

  /** Reads the variables, and throws UnsupportedOperationException for those that one broker cannot serve. */
  ContainerVariables(Map<String, String> environment) {
    new TreeMap<>(environment).forEach(this::read);
    if (!internalNames.isEmpty()) {
      Output.warn(
          "the broker chooses its own addresses, internal listeners and directories, so these have no effect: "
              + String.join(", ", internalNames));
    }
  }

  private void read(String name, String value) {
    if (name.endsWith("OPTS") && value.contains("java.security.auth.login.config")) {
      Output.warn(
          "the JAAS file in " + name + " is not read; declare its users with withBroker(b -> b.user(name, password))");
      return;
    }
    if (!name.startsWith("KAFKA_") || name.matches("KAFKA_(.*OPTS|.*LOG4J_.*|JMX_.*)")) {
      Output.warn("the variable " + name + " has no effect: it is not a broker setting");
      return;
    }
    // As in the images, one underscore stands for a dot, two for an underscore and three for a dash.
    String words = name.replaceFirst("KAFKA_(CFG_)?", "").toLowerCase(Locale.ROOT);
    String key = words.replace('_', '.').replace("...", "-").replace("..", "_");
    if (isOfACluster(key, value)) {
      throw BrokerContainer.refusal(name + "=" + value, BrokerContainer.NO_CLUSTER);
    }
    if (key.equals("listeners")) {
      checkListeners(name, value);
    } else if (key.equals("listener.security.protocol.map")) {
      readProtocol(value);
    } else if (key.equals("authorizer.class.name") && value.strip().equals(ZOOKEEPER_AUTHORIZER)) {
      config.put(key, "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    } else if (INTERNAL_KEY.matcher(key).matches()) {
      internalNames.add(name);
    } else if (key.startsWith(CLIENT_PREFIX)) {
      clientListener.put(key.substring(CLIENT_PREFIX.length()), value);
    } else {
      config.put(key, value);
    }
  }

  private static boolean isOfACluster(String key, String value) {
    return switch (key) {
      case "process.roles" -> entries(value).size() == 1;
      case "controller.quorum.voters", "controller.quorum.bootstrap.servers" -> entries(value).size() > 1;
      default -> false;
    };
  }

  private static void checkListeners(String variable, String listeners) {
    for (String listener : entries(listeners)) {
      if (!CONTAINER_LISTENERS.contains(listener.split(":", 2)[0])) {
        throw BrokerContainer.refusal(
            "the additional listener " + listener + " in " + variable,
            "For SASL, put PLAINTEXT:SASL_PLAINTEXT in KAFKA_LISTENER_SECURITY_PROTOCOL_MAP. "
                + BrokerContainer.NO_NETWORK);
      }
    }
  }

  private void readProtocol(String protocolMap) {
    for (String entry : entries(protocolMap)) {
      String[] parts = entry.split("\\s*:\\s*");
      if (parts.length != 2) {
        throw new IllegalArgumentException(
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP has \"" + entry + "\", which is not NAME:PROTOCOL");
      }
      if (parts[0].equals("PLAINTEXT")) {
        protocol = parts[1];
      }
    }
  }

  /** Splits a list of names that Kafka reads without regard to case. */
  private static List<String> entries(String list) {
    return Arrays.stream(list.toUpperCase(Locale.ROOT).split(","))
        .map(String::strip)
        .filter(entry -> !entry.isEmpty())
        .toList();
  }

  /** Gives a builder the variables, and the test's own options, which override them. */
  void applyTo(TestBroker.Builder builder, Consumer<TestBroker.Builder> options) {
    if (clientListener.containsKey(MECHANISMS)) {
      config.put(MECHANISMS, clientListener.remove(MECHANISMS));
    }
    config.forEach(builder::config);
    if (!protocol.equals("PLAINTEXT")) {
      builder.security(protocol);
    }
    List<String> mechanisms = entries(config.getOrDefault(MECHANISMS, "PLAIN"));
    if (protocol.startsWith("SASL") && !mechanisms.contains("PLAIN")) {
      mechanisms.stream()
          .filter(mechanism -> mechanism.startsWith("SCRAM"))
          .findFirst()
          .ifPresent(mechanism -> builder.argument("sasl_mechanism", mechanism));
    }
    options.accept(builder);

    // Only now is the listener's name known, because the options can choose another protocol.
    String chosen = builder.protocol();
    if (chosen.startsWith("SASL") && mechanisms.contains("PLAIN")) {
      takeUsers().forEach(builder::user);
    }
    String prefix = "listener.name." + chosen.toLowerCase(Locale.ROOT) + ".";
    clientListener.forEach((key, value) -> builder.config(prefix + key, value));
  }

  /**
   * Removes the JAAS setting for PLAIN, and returns its users with their passwords. As declared users, they work in
   * {@link TestBroker#clientConfig(String)}. A setting that declares none stays, for the broker to validate.
   */
  private Map<String, String> takeUsers() {
    Map<String, String> users = new TreeMap<>();
    String jaas = clientListener.getOrDefault(PLAIN_JAAS, "").strip();
    Matcher option = JAAS_OPTION.matcher(jaas.startsWith(PLAIN_MODULE) ? jaas : "");
    while (option.find()) {
      boolean isComment = option.group(1) == null;
      if (!isComment && option.group(1).startsWith("user_")) {
        users.put(option.group(1).substring("user_".length()), valueOf(option));
      }
    }
    if (!users.isEmpty()) {
      clientListener.remove(PLAIN_JAAS);
    }
    return users;
  }

  private static String valueOf(Matcher option) {
    if (option.group(2) != null) {
      return option.group(2).replaceAll("\\\\(.)", "$1");
    }
    return option.group(3) != null ? option.group(3) : option.group(4);
  }
}
