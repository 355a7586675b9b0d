package barnabas.junit;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

@Barnabas(topics = "a:2")
class TestBrokerTest {
  static void assertContains(String text, String... parts) {
    for (String part : parts) {
      assertTrue(text.contains(part), () -> part + " is missing in:\n" + text);
    }
  }

  @Test
  void recordsKeepEveryField(TestBroker kafka) {
    byte[] binary = {-1, 0};
    NewRecord written = NewRecord.ofBytes(binary, null).header("h", "é").header("h", binary);
    kafka.produce("a", written.partition(1).timestamp(Instant.ofEpochMilli(5)));
    KafkaRecord record = kafka.records("a").get(0);
    assertEquals(List.of(1, 0L), List.of(record.partition(), record.offset()));
    assertEquals(Instant.ofEpochMilli(5), record.timestamp());
    assertArrayEquals(binary, record.key());
    assertNull(record.value());
    assertEquals("h=é", record.headers().get(0).toString());
    assertArrayEquals(binary, record.headers().get(1).value());

    kafka.createTopic("b", 1, Map.of("retention.ms", -1));
    kafka.produce("b", "é", null, "x".repeat(500_000));
    kafka.produce("b", NewRecord.of("k", ""));
    assertEquals(Arrays.asList("é", null, "x".repeat(500_000), ""), kafka.values("b"));
    kafka.deleteTopic("b");
    assertEquals("ClientError", assertThrows(BarnabasException.class, () -> kafka.values("b")).type());
    kafka.reset();
    assertEquals(List.of(), kafka.records("a"));
  }

  @Test
  void faultsForTheApplicationAndItsInput(TestBroker kafka) throws Exception {
    Faults faults = kafka.faults();
    faults.forTopic("out").holdOutput(Duration.ofMillis(1500));
    faults.times(1).refuseOutput();
    faults.refuseAlone("out", "in", 2);
    faults.forTopic("out").lateResponse(Duration.ofMillis(2500));
    faults.forGroup("other").takePartitions();
    faults.rebalanceMidBatch("out", 3);
    faults.addGaps("gaps");
    faults.addAborted("aborted");
    faults.addTombstones("tombstones");
    faults.addPoison("poison");
    faults.addPartitions("a", 1);
    kafka.produce("tombstones", "x");
    assertEquals(Arrays.asList(null, "x"), kafka.values("tombstones"));
    assertContains(kafka.report(), "a-2", "hold_output seconds=1.5 topic=out", "count=3");
    assertContains(kafka.report(), "input=in", "late_response seconds=2.5 topic=out");
    assertEquals(11, kafka.report().lines().filter(line -> line.contains("hit(s)")).count());
    assertEquals(Map.of(), kafka.committedOffsets("g"));
    String consume = "consume tombstones --group g --from-beginning --exit-at-end -b ";
    new ProcessBuilder(("barnabas " + consume + kafka.bootstrapServers()).split(" ")).start().waitFor();
    assertEquals(Map.of("tombstones", Map.of(0, 2L)), kafka.committedOffsets("g"));
  }

  @Test
  void aWaitBlocksNoOtherCallAndOutlastsAnOutage(TestBroker kafka) {
    var waiting = CompletableFuture.supplyAsync(() -> kafka.waitForRecords("a", 1));
    kafka.stop();
    kafka.restart();
    kafka.produce("a", "x");
    assertEquals("x", waiting.join().get(0).valueAsString());
  }

  @Test
  @Barnabas(brokers = 2, topics = "a", brokerConfig = "2:broker.rack=east")
  void faultsAndOutagesOfOneNode(TestBroker kafka) {
    Node leader = kafka.leader("a", 0);
    Faults faults = leader.faults();
    try (var rule = faults.times(1).after(2).forTopic("a").forGroup("g").dropRequest("OffsetCommit")) {
      assertEquals(0, rule.hits());
    }
    faults.forClientId("c").probability(0.5, 7).dropResponse("Produce");
    faults.restart("EndTxn");
    faults.error("Produce", "NOT_ENOUGH_REPLICAS");
    faults.delay("Fetch", Duration.ofMillis(1500));
    faults.throttle("Fetch", Duration.ofSeconds(1));
    faults.diskFull();
    faults.rebalance("g");
    String report = kafka.report();
    assertEquals(8, report.lines().filter(line -> line.contains("hit(s)")).count());
    assertContains(report, "topic=a group=g times=1 after=2: 0 hit(s), ended", "seed=7", "=1.5");
    faults.clear();
    kafka.faults().advanceClock(Duration.ofMillis(1));
    kafka.waitForCleanup();
    leader.pause();
    assertEquals(false, leader.call("is_running", Map.of()));
    leader.resume();
    leader.kill();
    assertEquals(3 - leader.id(), kafka.leader("a", 0).id());
    kafka.recover();
    kafka.waitUntilInSync();
    assertContains(kafka.nodes().get(1).log(), "INFO");
  }

  @Test
  @Barnabas(brokers = 2, logDirs = 2, controllerConfig = "num.partitions=3")
  void replicasLogDirectoriesAndTheController(TestBroker kafka) {
    kafka.createTopic("single", -1, 1);
    assertEquals(3, kafka.report().lines().filter(line -> line.matches(" +single-.*ISR ...")).count());
    List<Path> directories = kafka.nodes().get(1).logDirs();
    assertEquals(2, directories.stream().filter(one -> Files.exists(one.resolve("meta.properties"))).count());
    assertContains(kafka.log(), "--- broker 2 ---", "--- controller");
    assertContains(kafka.controllerAddress(), "127.0.0.1:");
    assertContains(assertThrows(BarnabasException.class, kafka::kill).getMessage(), "on a node");
  }

  @Test
  @Barnabas(kafkaVersion = "3.6")
  void kafkaVersionMetricsAndChangedSettings(TestBroker kafka) {
    assertContains(kafka.report(), "limited to Kafka 3.6");
    kafka.restartWith(Map.of("num.partitions", 2));
    kafka.produce("b", "x", "y");
    assertEquals(2, kafka.metric("kafka_log_log_logendoffset", Map.of("topic", "b", "partition", 0)));
    assertEquals(2, kafka.metric("kafka_log_log_numlogsegments"));
    assertEquals(2.0, kafka.metrics().get("kafka_server_replicamanager_partitioncount"));
  }

  @Test
  void anArgumentIsMergedWithTheOtherOptions() {
    var builder = TestBroker.builder().topic("a", 1, 1).argument("topics", List.of("b")).topic("c", 1);
    builder.config("num.partitions", 2).argument("config", Map.of("log.retention.ms", -1));
    try (TestBroker kafka = builder.start()) {
      assertContains(kafka.report(), "a-0", "b-1", "c-0");
    }
    assertThrows(IllegalArgumentException.class, () -> builder.argument("config", "x=y"));
  }

  @Test
  void theBuilderStartsABrokerWithoutTheExtension(@TempDir Path folder) throws Exception {
    Path seed = Files.writeString(folder.resolve("seed.toml"), "topics.a.records = ['x']");
    var builder = TestBroker.builder().seed(seed).user("ann", "secret").waitTimeout(Duration.ZERO);
    try (TestBroker kafka = builder.security("SASL_SSL").schemaRegistry().start()) {
      assertEquals(List.of("x"), kafka.values("a"));
      assertEquals(1, kafka.id());
      assertEquals("PEM", kafka.clientConfig().get("ssl.truststore.type"));
      assertContains(kafka.clientConfig("ann").toString(), "password=\"secret\"");
      assertContains(kafka.schemaRegistryUrl(), "http://127.0.0.1:");
      var late = assertThrows(BarnabasException.class, () -> kafka.waitUntilConsumed("g", "a"));
      assertEquals("TimeoutError", late.type());
    }
  }

  @Test
  void aMissingOrBrokenProgramIsExplained() {
    var missing = assertThrows(BarnabasException.class, () -> new TestServer("no-such-barnabas"));
    assertContains(missing.getMessage(), "no-such-barnabas", "pipx install", "BARNABAS_BIN");
    TestServer broken = new TestServer("sh");
    for (int i = 0; i < 2; i++) {
      var exited = assertThrows(BarnabasException.class, () -> broken.call("start", Map.of()));
      assertContains(exited.getMessage(), "has exited", "sh:");
    }
  }
}
