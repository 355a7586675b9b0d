package barnabas.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Barnabas
@Timeout(120)
class CallsTest {
  @Test
  void aProxyForwardsToItsAddress(TestBroker kafka) throws Exception {
    try (var server = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
      URI proxy = URI.create(kafka.proxy("http://127.0.0.1:" + server.getLocalPort() + "/a", "stock"));
      assertNotEquals(server.getLocalPort(), proxy.getPort());
      assertEquals("/a", proxy.getPath());
      try (var client = new Socket(proxy.getHost(), proxy.getPort())) {
        client.getOutputStream().write(7);
        try (Socket accepted = server.accept()) {
          assertEquals(7, accepted.getInputStream().read());
        }
      }
    }
  }

  @Test
  void aServiceGetsItsVariablesAndRestarts(TestBroker kafka) throws Exception {
    List<String> command = List.of("sh", "-c", "echo $WORD $KAFKA_BOOTSTRAP_SERVERS; exec sleep 600");
    Service service = kafka.service(command, Map.of("WORD", "at"));
    while (!service.output().contains("at 127.0.0.1:")) {
      Thread.sleep(20);
    }
    service.kill();
    assertFalse(service.isRunning());
    service.restart();
    assertTrue(service.isRunning());
    service.stop();
    assertFalse(service.isRunning());
  }

  @Test
  void anObserverIsReadOnlyWhileExploring(TestBroker plain) {
    AtomicInteger readings = new AtomicInteger();
    Callable<?> read = () -> List.of(readings.incrementAndGet() > 0);
    plain.observe("rows", read);
    plain.observe("file", Path.of("shop.db"));
    plain.settle();
    assertEquals(0, readings.get());
    plain.server.call("explore.start", Map.of("test", "observes"));
    try (TestBroker explored = TestBroker.builder().start()) {
      explored.observe("rows", read);
      assertEquals(1, readings.get());
    } finally {
      plain.server.call("explore.cancel", Map.of());
    }
    assertTrue(readings.get() > 1);
  }

  @Test
  void onlyStatementsThatChangeRowsAreWrites() {
    List<String> writes =
        List.of(
            "/* save */ INSERT into a values (?)",
            "-- it's new\nupdate a set b = 1",
            "with old as (delete from a returning *) select * from old",
            "with b as (select 1) update a set c = 1",
            "{? = call pay(?)}");
    List<String> others =
        List.of(
            "select * from a where b in (1) for update skip locked",
            "select '(insert into a)'",
            "call next value for ids",
            "create table a (b int references c (d) on update cascade)");
    writes.forEach(sql -> assertTrue(JdbcWrites.isWrite(sql), sql));
    others.forEach(sql -> assertFalse(JdbcWrites.isWrite(sql), sql));
  }
}
