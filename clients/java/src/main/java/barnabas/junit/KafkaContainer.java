package barnabas.junit;

import org.testcontainers.utility.DockerImageName;

/** Replaces either of Testcontainers' classes of this name with a test broker. It needs no Docker. */
public class KafkaContainer extends BrokerContainer<KafkaContainer> {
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
