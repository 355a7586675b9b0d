package barnabas.junit;

import java.math.BigDecimal;
import java.sql.Array;
import java.sql.Blob;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.SQLTimeoutException;
import java.sql.Statement;
import java.sql.Timestamp;
import java.time.temporal.TemporalAccessor;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;

/** Reads the rows of a database's user tables from one snapshot, for an {@link Observer}. */
final class JdbcTables {
  private static final int ROWS_MAX = 50_000;
  private static final int SECONDS_MAX = 5;
  private static final int NUMBER_DIGITS_MAX = 14; // the test server rounds a longer number, but not text

  private final long beganNs = System.nanoTime();
  private final Connection connection;
  private int rowCount;

  private JdbcTables(Connection connection) {
    this.connection = connection;
  }

  /** Returns the rows by table. The connection keeps its settings, since not every pool resets them. */
  static Map<String, List<Map<String, Object>>> read(Connection connection) throws SQLException {
    JdbcTables reader = new JdbcTables(connection);
    boolean wasAutoCommit = connection.getAutoCommit();
    boolean wasReadOnly = connection.isReadOnly();
    connection.setAutoCommit(true);
    int isolation = connection.getTransactionIsolation();
    String ownSchema = connection.getSchema();
    JdbcSchema.Tables schema = JdbcSchema.comparable(connection);
    reader.beginSnapshot();
    try {
      Map<String, List<Map<String, Object>>> tables = new TreeMap<>();
      for (JdbcSchema.Table table : schema.columns().keySet()) {
        tables.put(name(table, ownSchema), reader.rows(table, schema.columns().get(table)));
      }
      schema.unreadable().forEach(table -> tables.put(name(table, ownSchema), List.of(Map.of("(unreadable)", true))));
      if (!schema.sequences().isEmpty()) {
        tables.put("(sequences)", sequenceRows(schema, ownSchema));
      }
      return tables;
    } catch (SQLException e) {
      reader.secondsLeft(); // a driver's own message for a timeout names no limit
      throw e;
    } finally {
      connection.rollback();
      connection.setAutoCommit(wasAutoCommit);
      connection.setReadOnly(wasReadOnly);
      connection.setTransactionIsolation(isolation);
    }
  }

  private static List<Map<String, Object>> sequenceRows(JdbcSchema.Tables schema, String ownSchema) {
    List<Map<String, Object>> rows = new ArrayList<>(schema.sequences());
    for (JdbcSchema.Column key : schema.keys().keySet()) {
      for (JdbcSchema.Column column : schema.keys().get(key)) {
        String table = name(column.table(), ownSchema);
        rows.add(Map.of("table", table, "column", column.name(), "key_table", name(key.table(), ownSchema), "key", key.name()));
      }
    }
    return rows;
  }

  private static String name(JdbcSchema.Table table, String ownSchema) {
    return table.schema() == null || table.schema().equals(ownSchema) ? table.name() : table.schema() + "." + table.name();
  }

  private void beginSnapshot() throws SQLException {
    DatabaseMetaData metadata = connection.getMetaData();
    String product = metadata.getDatabaseProductName();
    int repeatable = Connection.TRANSACTION_REPEATABLE_READ; // in H2, a snapshot of each table by itself
    boolean isEnough = !product.equals("H2") && metadata.supportsTransactionIsolationLevel(repeatable);
    connection.setTransactionIsolation(isEnough ? repeatable : Connection.TRANSACTION_SERIALIZABLE);
    if (!product.equals("SQLite")) { // its driver refuses that on an open connection
      connection.setReadOnly(true);
    }
    connection.setAutoCommit(false);
  }

  private List<Map<String, Object>> rows(JdbcSchema.Table table, List<String> columns) throws SQLException {
    String name = JdbcSchema.qualifiedName(connection.getMetaData(), table);
    List<Map<String, Object>> rows = new ArrayList<>();
    try (Statement statement = connection.createStatement()) {
      statement.setMaxRows(ROWS_MAX - rowCount + 1);
      statement.setQueryTimeout(secondsLeft());
      ResultSet found = statement.executeQuery("select * from " + name);
      while (found.next()) {
        secondsLeft();
        if (++rowCount > ROWS_MAX) {
          throw new SQLException("the tables have more than " + ROWS_MAX + " rows; observe fewer with a function");
        }
        Map<String, Object> row = new LinkedHashMap<>();
        for (String column : columns) {
          row.put(column, value(found, found.findColumn(column)));
        }
        rows.add(row);
      }
    }
    return rows;
  }

  /** Throws if none are left. */
  private int secondsLeft() throws SQLException {
    int left = SECONDS_MAX - (int) ((System.nanoTime() - beganNs) / 1_000_000_000);
    if (left <= 0) {
      throw new SQLTimeoutException("reading the tables took more than " + SECONDS_MAX + " s");
    }
    return left;
  }

  private static Object value(ResultSet row, int column) throws SQLException {
    Object value = row.getObject(column);
    if (value == null || value instanceof Boolean || value instanceof byte[] || value instanceof TemporalAccessor) {
      return value;
    }
    if (value instanceof BigDecimal decimal) {
      BigDecimal exact = decimal.stripTrailingZeros();
      return exact.scale() > 0 && exact.precision() > NUMBER_DIGITS_MAX ? exact.toPlainString() : decimal;
    }
    if (value instanceof Number number && Double.isFinite(number.doubleValue())) {
      return number;
    }
    if (value instanceof Timestamp time) {
      return time.toString().replace(' ', 'T');
    }
    if (value instanceof Blob) {
      return row.getBytes(column);
    }
    if (value instanceof Array array) {
      List<Object> elements = new ArrayList<>();
      try (ResultSet entries = array.getResultSet()) {
        while (entries.next()) {
          elements.add(value(entries, 2));
        }
      }
      return elements;
    }
    return row.getString(column);
  }
}
