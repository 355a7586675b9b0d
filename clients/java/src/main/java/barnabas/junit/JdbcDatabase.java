package barnabas.junit;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.springframework.util.ClassUtils;

/**
 * One DataSource bean under exploration. A statement passes {@link JdbcWrites}, HikariCP, {@link JdbcNetwork} and the
 * driver, in that order. Any other pool is below the network.
 */
final class JdbcDatabase {
  private static final boolean HAS_HIKARI =
      ClassUtils.isPresent("com.zaxxer.hikari.HikariDataSource", JdbcDatabase.class.getClassLoader());

  private final String name;
  private final DataSource source;
  private final Supplier<Node> brokerOfWrite;
  private final JdbcNetwork network;

  /** A database in memory, or behind a jdbc:tc: URL, would end with the pool's last connection. */
  private Connection keepAlive;

  JdbcDatabase(String name, DataSource source, Supplier<Node> brokerOfWrite) {
    this.name = name;
    this.source = source;
    this.brokerOfWrite = () -> Observer.isCurrentThread() ? null : brokerOfWrite.get();
    network = new JdbcNetwork(() -> this.brokerOfWrite.get() != null);
  }

  Connection connect(JdbcNetwork.Connector ofBean) throws Throwable {
    if (!HAS_HIKARI || !HikariPools.isPool(source)) {
      return JdbcWrites.watch(network.connect(ofBean), name, brokerOfWrite);
    }
    if (Observer.isCurrentThread() || (network.hasHadOutage() && brokerOfWrite.get() == null)) {
      return HikariPools.bypass(source);
    }
    reroutePool();
    return JdbcWrites.watch(HikariPools.borrow(source), name, brokerOfWrite);
  }

  private synchronized void reroutePool() throws SQLException {
    if (keepAlive == null) {
      keepAlive = HikariPools.bypass(source);
      HikariPools.reroute(source, network);
    }
  }

  Object readTables() throws SQLException {
    for (Class<?> type = source.getClass(); type != null; type = type.getSuperclass()) {
      if (type.getSimpleName().equals("SingleConnectionDataSource")) {
        throw new SQLException("its only connection is the service's, and a reading would end its transaction");
      }
    }
    boolean canBypass = HAS_HIKARI && HikariPools.hasPool(source);
    try (Connection connection = canBypass ? HikariPools.bypass(source) : source.getConnection()) {
      return JdbcTables.read(connection);
    }
  }

  synchronized void close() {
    try {
      if (keepAlive != null) {
        keepAlive.close();
      }
    } catch (SQLException e) {
      // The database has stopped first.
    }
  }
}
