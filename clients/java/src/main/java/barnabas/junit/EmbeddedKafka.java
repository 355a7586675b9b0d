package barnabas.junit;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.springframework.core.annotation.AliasFor;

/**
 * Replaces the annotation of spring-kafka-test, with the same attributes and defaults: only the import
 * changes. A {@link Barnabas} beside it adds its options.
 *
 * <p>The broker lives as long as the Spring context, or without one as long as the class. Texts may have
 * placeholders if there is a context. The nearest annotation replaces all farther ones.
 */
@Documented
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.TYPE)
@Barnabas
public @interface EmbeddedKafka {
  /** Another name for {@link #count}. */
  int value() default 1;

  /** How many brokers to start. Their ids count from 0. */
  int count() default 1;

  /** Topics to create, with a replica on every broker. */
  @AliasFor(annotation = Barnabas.class)
  String[] topics() default {};

  /** The partitions of each topic, and the default of {@code num.partitions}. */
  @AliasFor(annotation = Barnabas.class)
  int partitions() default 2;

  /** Each broker's port; they must be consecutive. As in Spring, KRaft mode ignores them. */
  int[] ports() default {0};

  /** Broker settings, each as a line of a properties file. */
  String[] brokerProperties() default {};

  /** A Spring resource with more settings, which {@link #brokerProperties} override. */
  String brokerPropertiesLocation() default "";

  /** One more property that gets the brokers' addresses. */
  String bootstrapServersProperty() default "spring.kafka.bootstrap-servers";

  /** How many seconds {@code EmbeddedKafkaBroker.addTopics} waits. */
  int adminTimeout() default 10;

  /** Whether to ignore {@link #ports}. With spring-kafka-test 4 they are always ignored. */
  boolean kraft() default false;

  /** Has no effect: the brokers and their data are discarded together. */
  boolean controlledShutdown() default false;

  /** Has no effect but a warning, since there is no ZooKeeper. */
  int zookeeperPort() default 0;

  /** Has no effect, since there is no ZooKeeper. */
  int zkConnectionTimeout() default 18_000;

  /** Has no effect, since there is no ZooKeeper. */
  int zkSessionTimeout() default 18_000;
}
