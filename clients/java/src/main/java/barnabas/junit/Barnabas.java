package barnabas.junit;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Injects a {@link TestBroker}, and attaches its report to a failed test.
 *
 * <pre>
 * &#64;Barnabas(topics = "orders:3")
 * class OrdersTest {
 *   &#64;Test
 *   void placesAnOrder(TestBroker kafka) { ... }
 * }
 * </pre>
 *
 * <p>A parameter or an instance field gets a fresh broker for each test, which its {@code
 * BeforeEach} and {@code AfterEach} methods share. A static field gets one broker for the class, or
 * keeps the one that it has; outages and faults end with each test, and data stays.
 *
 * <p>On a Spring test, it sets the context's Kafka properties and offers the broker as a bean. That
 * broker lives as long as the context, and is also the one of parameters and instance fields. Topics,
 * settings and the seed's path may then have placeholders. Without a context, a class that takes an {@code
 * EmbeddedKafkaBroker} parameter has one broker for all its tests.
 *
 * <p>A class adds its annotation to those of its superclasses and enclosing classes. An annotation
 * on a method replaces them all. A test fails if none of its brokers can have its options.
 */
@Documented
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.TYPE, ElementType.METHOD})
@ExtendWith({ExplorationExtension.class, BarnabasExtension.class})
public @interface Barnabas {
  /** Topics to create, each as NAME or NAME:PARTITIONS. */
  String[] topics() default {};

  /** The partitions of each topic that does not give a number: {@code num.partitions}. */
  int partitions() default 0;

  /** Broker settings, each as KEY=VALUE. */
  String[] config() default {};

  /** The size of a cluster. By default the broker is standalone. */
  int brokers() default 0;

  /** Settings of single nodes, each as ID:KEY=VALUE. Ids count from 1. */
  String[] brokerConfig() default {};

  /** Settings of a cluster's controller, each as KEY=VALUE. */
  String[] controllerConfig() default {};

  /** The first broker's port; the others count up. By default each gets a free one. */
  int port() default 0;

  /** How many log directories each broker has. The default is one. */
  int logDirs() default 0;

  /** PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. */
  String security() default "";

  /** Whether to use TLS and require a client certificate, which the client settings then include. */
  boolean mutualTls() default false;

  /** Whether to start a Kerberos realm, whose keytabs the client settings then use. */
  boolean kerberos() default false;

  /** Whether to start an identity provider, whose token endpoint the client settings then use. */
  boolean oauth() default false;

  /** The path of a TOML file with topics, records, users and ACLs. */
  String seed() default "";

  /** Whether to use Kafka's defaults, waits and errors where test brokers are more lenient. */
  boolean strict() default false;

  /** A Kafka release, such as "3.6". Only its APIs, versions and features are offered. */
  String kafkaVersion() default "";

  /** Whether to serve a schema registry. */
  boolean schemaRegistry() default false;

  /** How long the wait methods wait. */
  int waitTimeoutSeconds() default 30;

  /** Whether to add to farther annotations. Only false can return an option to its default. */
  boolean inherit() default true;
}
