package barnabas.junit;

import com.zaxxer.hikari.HikariDataSource;
import com.zaxxer.hikari.pool.HikariPool;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import javax.sql.DataSource;
import org.springframework.aop.support.AopUtils;
import org.springframework.test.util.ReflectionTestUtils;

/** Reaches the driver below a HikariCP pool. It loads only in a project that has HikariCP. */
final class HikariPools {
  private HikariPools() {}

  static boolean isPool(DataSource source) {
    return source instanceof HikariDataSource;
  }

  /** Returns whether the source is a pool or delegates to one. */
  static boolean hasPool(DataSource source) throws SQLException {
    return source.isWrapperFor(HikariDataSource.class);
  }

  /** Makes the pool open its connections through the network. */
  static void reroute(DataSource source, JdbcNetwork network) throws SQLException {
    HikariPool pool = started((HikariDataSource) source);
    DataSource driver = pool.getUnwrappedDataSource();
    Object rerouted =
        JdbcWrites.proxy(
            driver,
            (proxy, method, arguments) -> {
              if (!method.getName().equals("getConnection")) {
                return AopUtils.invokeJoinpointUsingReflection(driver, method, arguments);
              }
              return network.connect(() -> (Connection) AopUtils.invokeJoinpointUsingReflection(driver, method, arguments));
            });
    ReflectionTestUtils.setField(pool, "dataSource", rerouted); // a running pool has no setter
  }

  /** Borrows a connection, and evicts those that were opened before {@link #reroute}. */
  static Connection borrow(DataSource source) throws SQLException {
    Connection connection = source.getConnection();
    while (!connection.isWrapperFor(JdbcNetwork.Link.class)) {
      ((HikariDataSource) source).evictConnection(connection);
      connection = source.getConnection();
    }
    return connection;
  }

  /** Opens a connection with the pool's settings that is not part of the pool. */
  static Connection bypass(DataSource source) throws SQLException {
    HikariDataSource config = source.unwrap(HikariDataSource.class);
    DataSource driver = started(config).getUnwrappedDataSource();
    String user = config.getUsername();
    Connection connection = user == null ? driver.getConnection() : driver.getConnection(user, config.getPassword());
    try (Statement statement = connection.createStatement()) {
      if (config.getCatalog() != null) {
        connection.setCatalog(config.getCatalog());
      }
      if (config.getSchema() != null) {
        connection.setSchema(config.getSchema());
      }
      if (config.getConnectionInitSql() != null) {
        statement.execute(config.getConnectionInitSql());
      }
      connection.setAutoCommit(config.isAutoCommit());
      return connection;
    } catch (SQLException e) {
      connection.close();
      throw e;
    }
  }

  private static HikariPool started(HikariDataSource source) throws SQLException {
    if (source.getHikariPoolMXBean() == null || source.isClosed()) {
      source.getConnection().close(); // a closed pool throws
    }
    return (HikariPool) source.getHikariPoolMXBean();
  }
}
