package barnabas.junit;

import java.lang.reflect.Method;
import java.net.SocketException;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLNonTransientConnectionException;
import java.sql.SQLRecoverableException;
import java.sql.Statement;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BooleanSupplier;
import org.springframework.aop.support.AopUtils;
import org.springframework.util.ClassUtils;

/**
 * Stands for the network between a service and one database. A failed call breaks its connection for good. An outage
 * breaks all, and refuses new ones while it lasts. The test's own threads notice neither.
 */
final class JdbcNetwork {
  interface Connector {
    Connection connect() throws Throwable;
  }

  /** Named as in the PostgreSQL driver's PSQLState. */
  private enum Failure {
    CONNECTION_UNABLE_TO_CONNECT("08001", "Connection refused"),
    CONNECTION_FAILURE("08006", "Connection reset");

    final String state;
    final String reason;

    Failure(String state, String reason) {
      this.state = state;
      this.reason = reason;
    }
  }

  private final BooleanSupplier isServiceThread;
  private final AtomicInteger outages = new AtomicInteger();
  private volatile BooleanSupplier isDown = () -> false;
  private volatile String product = "";

  JdbcNetwork(BooleanSupplier isServiceThread) {
    this.isServiceThread = isServiceThread;
  }

  boolean hasHadOutage() {
    return outages.get() > 0;
  }

  /** Returns a connection that unwraps to its {@link Link}. */
  Connection connect(Connector connector) throws Throwable {
    int outagesBefore = outages.get();
    if (isDown.getAsBoolean() && isServiceThread.getAsBoolean()) {
      throw exception(Failure.CONNECTION_UNABLE_TO_CONNECT);
    }
    return new Link(connector.connect(), outagesBefore).linked;
  }

  /** Spring chooses its own exception by the class and SQL state of the driver's. */
  private SQLException exception(Failure failure) {
    String message = failure.reason + " (a fault of Barnabas)";
    Throwable cause = new SocketException(failure.reason);
    return switch (product) {
      case "PostgreSQL" -> postgresException(message, failure, cause);
      case "MySQL" -> new SQLRecoverableException(message, "08S01", cause);
      default -> new SQLNonTransientConnectionException(message, failure.state, cause);
    };
  }

  private static SQLException postgresException(String message, Failure failure, Throwable cause) {
    try {
      Class<?> states = ClassUtils.forName("org.postgresql.util.PSQLState", null);
      return (SQLException)
          ClassUtils.forName("org.postgresql.util.PSQLException", null)
              .getConstructor(String.class, states, Throwable.class)
              .newInstance(message, states.getField(failure.name()).get(null), cause);
    } catch (ReflectiveOperationException e) { // another driver
      return new SQLException(message, failure.state, cause);
    }
  }

  /** One connection through this network. */
  final class Link {
    private final Connection connection;
    private final Connection linked;
    private final int outagesBefore;
    private volatile boolean isCut;

    private Link(Connection connection, int outagesBefore) {
      this.connection = connection;
      this.outagesBefore = outagesBefore;
      linked = (Connection) wrap(connection);
    }

    /** Breaks this connection, and begins an outage if the database is down. */
    void cut(BooleanSupplier isDatabaseDown) throws SQLException {
      product = connection.getMetaData().getDatabaseProductName();
      if (isDatabaseDown.getAsBoolean()) {
        isDown = isDatabaseDown;
        outages.incrementAndGet();
      }
      disconnect();
    }

    private void disconnect() throws SQLException {
      isCut = true;
      try (connection) {
        if (!connection.isClosed() && !connection.getAutoCommit()) {
          connection.rollback();
        }
      }
    }

    private Object wrap(Object original) {
      return JdbcWrites.proxy(original, (proxy, method, arguments) -> invoke(original, method, arguments));
    }

    private Object invoke(Object original, Method method, Object[] arguments) throws Throwable {
      String name = method.getName();
      if (arguments != null && arguments[0] == Link.class) {
        if (name.equals("isWrapperFor")) {
          return true;
        }
        return connection.isWrapperFor(Link.class) ? connection.unwrap(Link.class) : this; // the innermost
      }
      if (name.equals("getConnection")) {
        return linked;
      }
      if (!isCut && outages.get() > outagesBefore && needsServer(name) && isServiceThread.getAsBoolean()) {
        disconnect();
      }
      if (isCut && name.equals("isValid")) {
        return false;
      }
      if (isCut && method.getExceptionTypes().length > 0 && !name.matches("close|abort|isClosed|setClientInfo")) {
        throw exception(Failure.CONNECTION_FAILURE);
      }
      Object result = AopUtils.invokeJoinpointUsingReflection(original, method, arguments);
      return result instanceof Statement && method.getReturnType().isInterface() ? wrap(result) : result;
    }

    private static boolean needsServer(String method) {
      return method.matches("execute.*|commit|rollback|isValid|setAutoCommit|.*Savepoint");
    }
  }
}
