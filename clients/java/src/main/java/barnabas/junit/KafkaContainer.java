package barnabas.junit;

import org.testcontainers.utility.DockerImageName;

/** Replaces either of Testcontainers' classes of this name with a test broker. It needs no Docker. */
public class KafkaContainer extends BrokerContainer<KafkaContainer> {
  /** As in Testcontainers. There is no ZooKeeper, so {@link #getMappedPort} refuses this port. */
  public static final int ZOOKEEPER_PORT = 2181;

  /** As in Testcontainers. It is not the id of the test broker's cluster. */
  public static final String DEFAULT_CLUSTER_ID = "4L6g3nShT-eMCtK--X86sw";

  /** Prepares a broker, which {@link #start} starts. */
  public KafkaContainer() {
    this("barnabas");
  }

  /** Prepares a broker in place of an image. */
  public KafkaContainer(String image) {
    super(image);
  }

  /** Prepares a broker in place of an image. */
  public KafkaContainer(DockerImageName image) {
    this(image.asCanonicalNameString());
  }
}
