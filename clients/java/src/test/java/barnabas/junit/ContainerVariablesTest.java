package barnabas.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.logging.Logger;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.errors.SaslAuthenticationException;
import org.junit.jupiter.api.Test;

class ContainerVariablesTest {
  private static final String PROTOCOL_MAP = "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP";
  private static final String CLIENT_JAAS = "KAFKA_LISTENER_NAME_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG";
  private static final String MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required ";
  private static final String USERS =
      MODULE + "username=\"admin\" password=\"a\"\n user_ann = \"x\\\"; user_eve=\\\"y\" user_bob=word"
          + " /* user_old=\"x\" */ // user_older=\"x\"\n;";

  @Test
  void theContainersOwnListenersAreAccepted() throws Exception {
    for (String listeners :
        List.of(
            "PLAINTEXT://:9092,BROKER://:9093,CONTROLLER://:9094", "PLAINTEXT://0.0.0.0:9093 ,broker://0.0.0.0:9092")) {
      try (KafkaContainer kafka = new KafkaContainer().withBroker(b -> b.topic("orders", 1))) {
        kafka.withEnv("KAFKA_LISTENERS", listeners).withEnv(PROTOCOL_MAP, "BROKER:SSL,PLAINTEXT:PLAINTEXT");
        assertEquals(List.of(), warningsOfStart(kafka));
        assertSeesOrders(Map.of("bootstrap.servers", kafka.getBootstrapServers()));
      }
    }
  }

  @Test
  void whatConcernsTheInsideOfTheContainerGetsOneWarning() {
    Map<String, String> internal =
        Map.of(
            "KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://localhost:9092",
            "KAFKA_INTER_BROKER_LISTENER_NAME", "BROKER",
            "KAFKA_PROCESS_ROLES", "broker,controller",
            "KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER",
            "KAFKA_CONTROLLER_QUORUM_VOTERS", "1@localhost:9094",
            "KAFKA_LOG_DIRS", "/var/lib/kafka/data",
            "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL", "PLAIN",
            "KAFKA_LISTENER_NAME_BROKER_PLAIN_SASL_JAAS_CONFIG", USERS);
    try (KafkaContainer kafka = new KafkaContainer().withEnv(internal)) {
      List<String> warnings = warningsOfStart(kafka);
      assertEquals(1, warnings.size(), warnings::toString);
      internal.keySet().forEach(name -> assertTrue(warnings.get(0).contains(name), name));
    }
  }

  @Test
  void theProtocolMapTurnsOnSaslForTheUsersOfTheJaasVariable() throws Exception {
    try (KafkaContainer kafka = new KafkaContainer().withBroker(b -> b.topic("orders", 1))) {
      kafka
          .withEnv(PROTOCOL_MAP, "PLAINTEXT:SASL_PLAINTEXT,BROKER:SASL_PLAINTEXT")
          .withEnv("KAFKA_LISTENER_NAME_PLAINTEXT_SASL_ENABLED_MECHANISMS", "PLAIN")
          .withEnv("KAFKA_LISTENER_NAME_BROKER_PLAIN_SASL_JAAS_CONFIG", MODULE + "user_peer=\"p\";")
          .withEnv(CLIENT_JAAS, USERS)
          .withEnv("KAFKA_AUTHORIZER_CLASS_NAME", "kafka.security.authorizer.AclAuthorizer")
          .withEnv("KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND", "true")
          .start();
      assertSeesOrders(login(kafka, "ann", "x\\\"; user_eve=\\\"y"));
      assertSeesOrders(login(kafka, "bob", "word"));
      assertSeesOrders(kafka.broker().clientConfig("ann"));
      for (String pair : List.of("bob:a", "eve:y", "peer:p", "old:x", "older:x")) {
        var stranger = login(kafka, pair.split(":")[0], pair.split(":")[1]);
        var failure = assertThrows(ExecutionException.class, () -> assertSeesOrders(stranger));
        assertInstanceOf(SaslAuthenticationException.class, failure.getCause());
      }
    }
  }

  @Test
  void theUsersStayIfTheOptionsTurnOnSasl() throws Exception {
    try (KafkaContainer kafka = new KafkaContainer().withEnv(CLIENT_JAAS, USERS)) {
      kafka.withBroker(b -> b.security("SASL_PLAINTEXT").topic("orders", 1)).start();
      assertSeesOrders(login(kafka, "bob", "word"));
    }
  }

  @Test
  void usersWithoutSaslGetAWarning() throws Exception {
    try (KafkaContainer kafka = new KafkaContainer().withEnv(CLIENT_JAAS, USERS)) {
      List<String> warnings = warningsOfStart(kafka.withBroker(b -> b.topic("orders", 1)));
      assertTrue(warnings.toString().contains("plain.sasl.jaas.config has no effect"), warnings::toString);
      assertSeesOrders(Map.of("bootstrap.servers", kafka.getBootstrapServers()));
    }
  }

  @Test
  void theMechanismCanBeScram() throws Exception {
    try (KafkaContainer kafka = new KafkaContainer().withBroker(b -> b.user("ann", "a").topic("orders", 1))) {
      kafka
          .withEnv(PROTOCOL_MAP, "PLAINTEXT:SASL_PLAINTEXT,BROKER:PLAINTEXT")
          .withEnv("KAFKA_SASL_ENABLED_MECHANISMS", "SCRAM-SHA-512")
          .withEnv(
              "KAFKA_LISTENER_NAME_PLAINTEXT_SCRAM___SHA___512_SASL_JAAS_CONFIG",
              "org.apache.kafka.common.security.scram.ScramLoginModule required;")
          .start();
      assertEquals("SCRAM-SHA-512", kafka.broker().clientConfig("ann").get("sasl.mechanism"));
      assertSeesOrders(kafka.broker().clientConfig("ann"));
    }
  }

  @Test
  void eachRefusalNamesItsRemedyInJava() {
    for (List<String> row :
        List.of(
            List.of("KAFKA_LISTENERS", "PLAINTEXT://:9092,DOCKER://:29092", "withBroker(b -> b.schemaRegistry())"),
            List.of("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@a:9094,2@b:9094", "withBroker(b -> b.brokers(3))"),
            List.of("KAFKA_PROCESS_ROLES", "controller", "withBroker(b -> b.brokers(3))"),
            List.of(PROTOCOL_MAP, "SASL_PLAINTEXT", "NAME:PROTOCOL"))) {
      var refusal = assertThrows(RuntimeException.class, new KafkaContainer().withEnv(row.get(0), row.get(1))::start);
      assertTrue(refusal.getMessage().contains(row.get(0)), refusal::getMessage);
      assertTrue(refusal.getMessage().contains(row.get(2)), refusal::getMessage);
    }
  }

  static List<String> warningsOfStart(BrokerContainer<?> kafka) {
    List<String> warnings = new ArrayList<>();
    Logger logger = Logger.getLogger(TestBroker.class.getName());
    logger.setFilter(record -> !warnings.add(record.getMessage()));
    try {
      kafka.start();
    } finally {
      logger.setFilter(null);
    }
    return warnings;
  }

  private static Map<String, Object> login(KafkaContainer kafka, String user, String password) {
    return Map.of(
        "bootstrap.servers", kafka.getBootstrapServers(),
        "security.protocol", "SASL_PLAINTEXT",
        "sasl.mechanism", "PLAIN",
        "sasl.jaas.config", MODULE + "username=\"%s\" password=\"%s\";".formatted(user, password));
  }

  private static void assertSeesOrders(Map<String, Object> config) throws Exception {
    try (Admin admin = Admin.create(config)) {
      assertEquals(List.of("orders"), List.copyOf(admin.listTopics().names().get()));
    }
  }
}
