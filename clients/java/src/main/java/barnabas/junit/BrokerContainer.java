package barnabas.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.github.dockerjava.api.DockerClient;
import com.github.dockerjava.api.command.CreateContainerCmd;
import com.github.dockerjava.api.command.InspectContainerResponse;
import java.util.List;
import java.util.Set;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.output.OutputFrame;
import org.testcontainers.images.builder.Transferable;
import org.testcontainers.lifecycle.Startables;
import org.testcontainers.utility.DockerImageName;

/**
 * A test broker in the form of a Testcontainers container. What only Docker can do throws {@link
 * UnsupportedOperationException}, at the call or at startup.
 *
 * <p>It extends none of Testcontainers' three classes for Kafka, because which of them exist depends on the release.
 */
public abstract class BrokerContainer<SELF extends BrokerContainer<SELF>> extends GenericContainer<SELF> {
  /** The port to pass to {@link #getMappedPort}. */
  public static final int KAFKA_PORT = 9093;

  static final String NO_NETWORK =
      "In place of a schema registry container, use withBroker(b -> b.schemaRegistry()) and "
          + "broker().schemaRegistryUrl(). For other containers that connect to Kafka, use "
          + "withBroker(b -> b.argument(\"container_listener\", \"host.docker.internal:29092\"))";
  static final String NO_CLUSTER = "For a cluster, use one container and withBroker(b -> b.brokers(3))";

  private static final Set<Integer> CLIENT_PORTS = Set.of(9092, KAFKA_PORT);
  private static final String NO_FILES =
      "Pass settings to withEnv or withBroker, such as withBroker(b -> b.security(\"SSL\")) for certificates";
  private static final String NO_PROCESS = "Use broker() to create topics, pause the broker or read its log";

  private final String image;
  private Consumer<TestBroker.Builder> options = builder -> {};
  private volatile TestBroker broker;

  BrokerContainer(String image) {
    super(DockerImageName.parse("barnabas"));
    this.image = image;
  }

  /** Adds options of the test broker, such as topics or the Kafka release to imitate. */
  public SELF withBroker(Consumer<TestBroker.Builder> more) {
    options = options.andThen(more);
    return self();
  }

  /** Returns the running broker, for its faults, outages and records. */
  public TestBroker broker() {
    TestBroker running = broker;
    if (running == null) {
      throw new IllegalStateException("the Kafka container is not running; call start() first");
    }
    return running;
  }

  /** Returns HOST:PORT, with the host of {@link #getHost}. */
  public String getBootstrapServers() {
    return broker().bootstrapServers().replace("127.0.0.1", getHost());
  }

  @Override
  public synchronized void start() {
    if (isRunning()) {
      return;
    }
    configure();
    checkSettings();
    ContainerVariables variables = new ContainerVariables(getEnvMap());
    Startables.deepStart(getDependencies()).join();
    TestBroker.Builder builder = TestBroker.builder().argument("ipv6", true); // localhost can be ::1
    for (String binding : getPortBindings()) {
      String[] ports = binding.replace("/tcp", "").split(":");
      checkPort(Integer.parseInt(ports[ports.length - 1]));
      builder.argument("port", ports.length > 1 ? Integer.parseInt(ports[ports.length - 2]) : 0);
    }
    variables.applyTo(builder, options);
    broker = builder.start();
    logger().info("{} runs in place of the image {}", broker, image);
  }

  @SuppressWarnings("deprecation") // the copied files have no other getter
  private void checkSettings() {
    if (hasNetwork()) {
      // Testcontainers gives each container one random alias. A chosen one is there for others to connect to.
      if (!super.getNetworkAliases().stream().allMatch(alias -> alias.startsWith("tc-"))) {
        throw refusal("withNetwork with withNetworkAliases", "If no container uses the alias, remove it. " + NO_NETWORK);
      }
      Output.warn("withNetwork has no effect: other containers cannot reach the broker. " + NO_NETWORK + ".");
    }
    if (getCommandParts() != null && getCommandParts().length > 0) {
      throw refusal("withCommand", NO_FILES);
    }
    if (!getBinds().isEmpty() || !getCopyToFileContainerPathMap().isEmpty() || !getVolumesFroms().isEmpty()) {
      throw refusal("a mounted or copied file", NO_FILES);
    }
    for (Class<?> type = getClass(); type != BrokerContainer.class; type = type.getSuperclass()) {
      for (var method : type.getDeclaredMethods()) {
        if (method.getName().startsWith("containerIs")) {
          throw refusal(method.getName(), "Override start or stop");
        }
      }
    }
    if (getPortBindings().size() > 1) {
      throw refusal("more than one fixed port", "It has one listener");
    }
    if (isShouldBeReused()) {
      Output.warn("withReuse has no effect: the broker ends with this JVM");
    }
  }

  private boolean hasNetwork() {
    return getNetwork() != null || getNetworkMode() != null;
  }

  /** Is refused on a network, where the caller would give the alias to another container. */
  @Override
  public List<String> getNetworkAliases() {
    if (hasNetwork()) {
      throw refusal("getNetworkAliases", NO_NETWORK);
    }
    return super.getNetworkAliases();
  }

  /** Removes the broker and its data, and gives its log to the log consumers. */
  @Override
  public synchronized void stop() {
    if (!isRunning()) {
      return;
    }
    try (TestBroker stopping = broker) {
      broker = null;
      for (Consumer<OutputFrame> consumer : getLogConsumers()) {
        for (String line : stopping.log().lines().toList()) {
          consumer.accept(new OutputFrame(OutputFrame.OutputType.STDOUT, (line + "\n").getBytes(UTF_8)));
        }
        consumer.accept(OutputFrame.END);
      }
    }
  }

  @Override
  public boolean isRunning() {
    TestBroker running = broker;
    return running != null && !running.isClosed();
  }

  @Override
  public boolean isCreated() {
    return isRunning();
  }

  @Override
  public boolean isHealthy() {
    return isRunning();
  }

  @Override
  public String getHost() {
    return "localhost";
  }

  @Override
  public Integer getFirstMappedPort() {
    return Integer.valueOf(getBootstrapServers().split("[:,]")[1]);
  }

  @Override
  public Integer getMappedPort(int port) {
    checkPort(port);
    return getFirstMappedPort();
  }

  @Override
  public List<Integer> getExposedPorts() {
    return List.of(KAFKA_PORT);
  }

  private static void checkPort(int port) {
    if (!CLIENT_PORTS.contains(port)) {
      throw refusal("the port " + port, "Its one listener counts as 9092 and 9093");
    }
  }

  @Override
  public String getLogs() {
    return broker().log();
  }

  @Override
  public String getDockerImageName() {
    return image;
  }

  /** Does nothing: the broker never uses ZooKeeper. */
  public SELF withKraft() {
    return self();
  }

  /** Does nothing: the broker needs no ZooKeeper. */
  public SELF withEmbeddedZookeeper() {
    return self();
  }

  /** Is refused. */
  public SELF withExternalZookeeper(String address) {
    throw refusal("withExternalZookeeper", "Remove the call and the ZooKeeper container");
  }

  /** Is refused. */
  public SELF withClusterId(String id) {
    throw refusal("withClusterId", NO_CLUSTER);
  }

  /** Is refused. */
  public SELF withListener(String listener) {
    throw refusal("withListener", NO_NETWORK);
  }

  /** Is refused. */
  public SELF withListener(Supplier<String> listener) {
    throw refusal("withListener", NO_NETWORK);
  }

  @Override
  public SELF withCopyToContainer(Transferable content, String path) {
    throw refusal("withCopyToContainer", NO_FILES);
  }

  @Override
  public SELF withCreateContainerCmdModifier(Consumer<CreateContainerCmd> modifier) {
    throw refusal("withCreateContainerCmdModifier", "For a fixed port, use setPortBindings");
  }

  // Each inherited method that would reach Docker, such as execInContainer, calls one of these three.
  @Override
  public DockerClient getDockerClient() {
    throw refusal("calls to Docker", NO_PROCESS);
  }

  @Override
  public String getContainerId() {
    throw refusal("calls to Docker", NO_PROCESS);
  }

  @Override
  public InspectContainerResponse getContainerInfo() {
    throw refusal("calls to Docker", NO_PROCESS);
  }

  static UnsupportedOperationException refusal(String what, String remedy) {
    return new UnsupportedOperationException(
        "Barnabas runs outside Docker, so its Kafka container does not support %s. %s.".formatted(what, remedy));
  }

  @Override
  public String toString() {
    return "Barnabas in place of " + image;
  }
}
