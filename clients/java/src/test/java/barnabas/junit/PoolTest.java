package barnabas.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.zaxxer.hikari.HikariDataSource;
import com.zaxxer.hikari.pool.HikariPool;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLNonTransientConnectionException;
import java.sql.SQLTransientConnectionException;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

@Barnabas
class PoolTest {
  private final ThreadLocal<Boolean> isTest = ThreadLocal.withInitial(() -> false);
  private final HikariDataSource pool = new HikariDataSource();
  private final JdbcDatabase database = new JdbcDatabase("pool", pool, () -> isTest.get() ? null : this.kafka);
  private TestBroker kafka;

  private void start(int size) throws Throwable {
    pool.setJdbcUrl("jdbc:h2:mem:pool");
    pool.setMaximumPoolSize(size);
    execute("create table a (b int)");
  }

  private void execute(String sql) throws Throwable {
    try (Connection connection = database.connect(pool::getConnection)) {
      connection.createStatement().execute(sql);
    }
  }

  @AfterEach
  void close() {
    pool.close();
    database.close();
  }

  @Test
  void committedRowsAreReadWhileTheServiceHoldsTheOnlyConnection() throws Throwable {
    start(1);
    execute("insert into a values (1)");
    try (Connection held = database.connect(pool::getConnection)) {
      held.setAutoCommit(false);
      held.createStatement().execute("update a set b = 2");
      assertEquals(Map.of("A", List.of(Map.of("B", 1))), database.readTables());
    }
  }

  @Test
  void anOutageBreaksEveryConnectionOfTheServiceAndNoneOfTheTest() throws Throwable {
    start(2);
    try (Connection other = database.connect(pool::getConnection)) {
      kafka.call("faults.fail_calls", Map.of("seconds", 600));
      assertThrows(SQLNonTransientConnectionException.class, () -> execute("insert into a values (1)"));
      assertThrows(SQLException.class, () -> other.createStatement().execute("select 1"));
      assertFalse(other.isValid(1));
    }
    var running = (HikariPool) pool.getHikariPoolMXBean();
    assertThrows(SQLTransientConnectionException.class, () -> running.getConnection(250));
    isTest.set(true);
    execute("insert into a values (2)");
    isTest.set(false);
    kafka.faults().clear();
    execute("insert into a values (3)");
    assertEquals(Map.of("A", List.of(Map.of("B", 2), Map.of("B", 3))), database.readTables());
  }
}
