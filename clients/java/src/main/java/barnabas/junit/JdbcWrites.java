package barnabas.junit;

import com.google.gson.JsonObject;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Arrays;
import java.util.Map;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import org.springframework.aop.support.AopUtils;
import org.springframework.util.ClassUtils;

/**
 * Reports the writes of one connection to the broker as calls, and applies the fault that it returns. A call is one
 * auto-committed write, or a transaction from its first write to its end.
 */
final class JdbcWrites {
  private static final String CONNECTION_FAILURE = "08006";
  private static final Pattern TEXT_OR_COMMENT = Pattern.compile("(?s)'[^']*'|\"[^\"]*\"|/\\*.*?\\*/|--[^\\n]*");
  private static final Pattern WRITE =
      Pattern.compile(
          "(?i)^[\\s{?=]*(insert|update|delete|merge|upsert|replace|exec|execute|call(?!\\s+next\\s+value))\\b"
              // within WITH, or H2's FINAL TABLE
              + "|[()]\\s*(insert\\s+into|update\\s|delete\\s+from|merge\\s+into)");

  /** One DataSource bean may wrap another, and only the outermost reports a write. */
  private static final ThreadLocal<Boolean> IS_EXECUTING = ThreadLocal.withInitial(() -> false);

  private record Call(Node broker, long number, boolean dropsResponse) {}

  private final Connection connection;
  private final Connection watched;
  private final String target;
  private final Supplier<Node> brokerOfWrite;
  private Call call;
  private boolean hasWritten;

  private JdbcWrites(Connection connection, String target, Supplier<Node> brokerOfWrite) {
    this.connection = connection;
    this.target = target;
    this.brokerOfWrite = brokerOfWrite;
    watched = (Connection) proxy(connection, this::onConnection);
  }

  /** The supplier returns null on a thread whose writes are not the service's. */
  static Connection watch(Connection connection, String target, Supplier<Node> brokerOfWrite) {
    return new JdbcWrites(connection, target, brokerOfWrite).watched;
  }

  static boolean isWrite(String sql) {
    return sql != null && WRITE.matcher(TEXT_OR_COMMENT.matcher(sql).replaceAll(" ")).find();
  }

  static Object proxy(Object original, InvocationHandler handler) {
    Class<?>[] types =
        Arrays.stream(ClassUtils.getAllInterfaces(original))
            .filter(type -> Modifier.isPublic(type.getModifiers()) && !type.isSealed())
            .toArray(Class<?>[]::new);
    return Proxy.newProxyInstance(
        original.getClass().getClassLoader(),
        types,
        (proxy, method, arguments) ->
            method.getName().equals("equals") ? (Object) (proxy == arguments[0]) : handler.invoke(proxy, method, arguments));
  }

  private Object onConnection(Object proxy, Method method, Object[] arguments) throws Throwable {
    String name = method.getName();
    boolean commits = name.equals("commit") || (name.equals("setAutoCommit") && (boolean) arguments[0]);
    boolean abandons = name.equals("close") || name.equals("abort") || (name.equals("rollback") && arguments == null);
    boolean hasCommitted = false;
    try {
      Object result = AopUtils.invokeJoinpointUsingReflection(connection, method, arguments);
      hasCommitted = commits;
      if (result instanceof Statement statement && method.getReturnType().isInterface()) {
        return proxy(statement, new StatementHandler(statement, sqlIn(arguments)));
      }
      return result;
    } finally {
      if (commits || abandons) {
        end(hasCommitted && hasWritten);
      }
    }
  }

  private static String sqlIn(Object[] arguments) {
    return arguments != null && arguments[0] instanceof String sql ? sql : null;
  }

  private final class StatementHandler implements InvocationHandler {
    private final Statement statement;
    private String preparedOrBatched;

    StatementHandler(Statement statement, String prepared) {
      this.statement = statement;
      preparedOrBatched = prepared;
    }

    @Override
    public Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
      String name = method.getName();
      if (name.equals("getConnection")) {
        return watched;
      }
      if (name.equals("addBatch") && isWrite(sqlIn(arguments))) {
        preparedOrBatched = sqlIn(arguments);
      }
      String sql = arguments == null ? preparedOrBatched : sqlIn(arguments);
      if (!name.startsWith("execute") || IS_EXECUTING.get() || !isWrite(sql)) {
        return AopUtils.invokeJoinpointUsingReflection(statement, method, arguments);
      }
      boolean isAutoCommit = connection.getAutoCommit();
      if (call == null) {
        begin(sql);
      }
      IS_EXECUTING.set(true);
      try {
        Object result = AopUtils.invokeJoinpointUsingReflection(statement, method, arguments);
        hasWritten = true;
        return result;
      } finally {
        IS_EXECUTING.remove();
        if (isAutoCommit) {
          end(hasWritten);
        }
      }
    }
  }

  private void begin(String sql) throws SQLException {
    Node broker = brokerOfWrite.get();
    if (broker == null) {
      return;
    }
    JsonObject begun;
    try {
      begun = broker.send("begin_call", Map.of("target", target, "request", sql)).getAsJsonObject();
    } catch (BarnabasException e) {
      throw new SQLException(e.getMessage(), CONNECTION_FAILURE, e);
    }
    String action = begun.get("action").getAsString();
    if (action.equals("fail")) {
      fail(broker);
    }
    call = new Call(broker, begun.get("call").getAsLong(), action.equals("drop_response"));
    hasWritten = false;
  }

  private void end(boolean hasSucceeded) throws SQLException {
    Call ended = call;
    if (ended == null) {
      return;
    }
    call = null;
    try {
      ended.broker.send("end_call", Map.of("call", ended.number, "has_succeeded", hasSucceeded));
    } catch (BarnabasException e) {
      return; // the run is over, and the write has its real result
    }
    if (hasSucceeded && ended.dropsResponse) {
      fail(ended.broker);
    }
  }

  /** Breaks the connection and uses it, so that the exception passes the pool, which then evicts it. */
  private void fail(Node broker) throws SQLException {
    connection.unwrap(JdbcNetwork.Link.class).cut(() -> isDown(broker));
    connection.createStatement().close();
  }

  private boolean isDown(Node broker) {
    try {
      return broker.send("is_down", Map.of("target", target)).getAsBoolean();
    } catch (BarnabasException e) {
      return false; // the run is over
    }
  }
}
