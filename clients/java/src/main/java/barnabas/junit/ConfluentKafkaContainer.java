package barnabas.junit;

import org.testcontainers.utility.DockerImageName;

/** Replaces Testcontainers' class of this name with a test broker. It needs no Docker. */
public class ConfluentKafkaContainer extends BrokerContainer<ConfluentKafkaContainer> {
  /** Prepares a broker, which {@link #start} starts. */
  public ConfluentKafkaContainer() {
    this("barnabas");
  }

  /** Prepares a broker in place of an image. */
  public ConfluentKafkaContainer(String image) {
    super(image);
  }

  /** Prepares a broker in place of an image. */
  public ConfluentKafkaContainer(DockerImageName image) {
    this(image.asCanonicalNameString());
  }
}
