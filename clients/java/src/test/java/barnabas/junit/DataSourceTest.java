package barnabas.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLNonTransientConnectionException;
import java.sql.Statement;
import java.util.Map;
import javax.sql.DataSource;
import org.h2.jdbcx.JdbcDataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.support.DefaultListableBeanFactory;
import org.springframework.beans.factory.support.RootBeanDefinition;

@Barnabas
class DataSourceTest {
  private static final String INSERT = "insert into a values (1)";

  private final DefaultListableBeanFactory beans = new DefaultListableBeanFactory();
  private final SpringDataSources sources = new SpringDataSources(beans, () -> this.kafka);
  private final JdbcDataSource h2 = new JdbcDataSource();
  private TestBroker kafka;
  private Connection connection;
  private Connection direct;
  private Statement statement;

  @BeforeEach
  void connectThroughTwoBeans() throws SQLException {
    h2.setURL("jdbc:h2:mem:calls");
    direct = h2.getConnection();
    Object inner = sources.postProcessAfterInitialization(h2, "inner");
    connection = ((DataSource) sources.postProcessAfterInitialization(inner, "outer")).getConnection();
    statement = connection.createStatement();
    statement.execute("create table a (b int)");
  }

  @AfterEach
  void close() throws SQLException {
    connection.close();
    direct.close();
  }

  private int rows() throws SQLException {
    try (var found = direct.createStatement().executeQuery("select count(*) from a")) {
      found.next();
      return found.getInt(1);
    }
  }

  @Test
  void eachAutoCommittedWriteIsOneCall() throws SQLException {
    kafka.call("faults.fail_call", Map.of("after", 1, "times", 1));
    statement.execute(INSERT);
    assertEquals(1, rows());
    statement.addBatch(INSERT);
    assertThrows(SQLNonTransientConnectionException.class, statement::executeBatch);
    assertEquals(1, rows());
  }

  @Test
  void aTransactionLosesTheResponseToItsCommit() throws SQLException {
    kafka.call("faults.drop_call_response", Map.of("times", 1));
    connection.setAutoCommit(false);
    connection.prepareStatement(INSERT).executeUpdate();
    statement.execute(INSERT);
    assertThrows(SQLNonTransientConnectionException.class, statement.getConnection()::commit);
    assertThrows(SQLNonTransientConnectionException.class, connection::rollback);
    assertEquals(2, rows());
  }

  @Test
  void aBeanThatIsDeclaredAsAFinalClassStaysAsItIs() {
    beans.registerBeanDefinition("plain", new RootBeanDefinition(JdbcDataSource.class));
    assertSame(h2, sources.postProcessAfterInitialization(h2, "plain"));
  }
}
