package barnabas.junit;

import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.sql.Types;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;

/** Finds a database's user tables and their columns, without generated keys, whose values a rollback skips. */
final class JdbcSchema {
  private static final Set<String> SYSTEM_SCHEMAS = Set.of("information_schema", "pg_catalog", "sys", "system");
  private static final Set<String> SEQUENCE_TABLE_COLUMNS = Set.of("sequence_name", "next_val", "sequence_next_hi_value");
  private static final Set<String> DENIED_STATES = Set.of("42000", "42501", "90096");
  private static final String POSTGRES_ACCESS =
      """
      select has_schema_privilege(n.oid, 'USAGE'),
        has_table_privilege(c.oid, 'SELECT') and not row_security_active(c.oid),
        has_table_privilege(c.oid, 'DELETE') or has_any_column_privilege(c.oid, 'INSERT, UPDATE')
      from pg_class c join pg_namespace n on n.oid = c.relnamespace where n.nspname = ? and c.relname = ?
      """;

  record Table(String schema, String name) {}

  /** The columns to compare, and the other tables that the user may write. */
  record Tables(Map<Table, List<String>> columns, Set<Table> unreadable) {}

  private record Column(Table table, String name) {}

  private record Reference(Column from, Column to) {}

  private final DatabaseMetaData metadata;
  private final String catalog;
  private final Map<Table, List<String>> tables = new LinkedHashMap<>();
  private final Set<String> freeSequences = new HashSet<>();
  private final Set<Table> unreadable = new HashSet<>();
  private final Set<Column> integers = new HashSet<>();
  private final Set<Column> generated = new HashSet<>();

  private JdbcSchema(Connection connection) throws SQLException {
    metadata = connection.getMetaData();
    catalog = connection.getCatalog();
  }

  /** The connection must be in auto-commit mode, because a query may fail. */
  static Tables comparable(Connection connection) throws SQLException {
    JdbcSchema schema = new JdbcSchema(connection);
    schema.findSequences(connection);
    for (Table table : schema.list("TABLE")) {
      schema.addTable(table);
    }
    schema.findSequenceKeys();
    schema.followForeignKeys();
    schema.generated.forEach(column -> schema.tables.get(column.table).remove(column.name));
    for (Table table : List.copyOf(schema.tables.keySet())) {
      schema.checkAccess(connection, table);
    }
    return new Tables(schema.tables, schema.unreadable);
  }

  static String qualifiedName(DatabaseMetaData metadata, Table table) throws SQLException {
    String mark = metadata.getIdentifierQuoteString().strip();
    String name = mark + table.name.replace(mark, mark + mark) + mark;
    return table.schema == null ? name : mark + table.schema.replace(mark, mark + mark) + mark + "." + name;
  }

  /** Leaves out a table whose rows the user cannot all read. It has no outcome unless the user may write it. */
  private void checkAccess(Connection connection, Table table) throws SQLException {
    boolean isReadable = true;
    boolean isWritable = true;
    if (metadata.getDatabaseProductName().equals("PostgreSQL")) {
      try (PreparedStatement statement = connection.prepareStatement(POSTGRES_ACCESS)) {
        statement.setString(1, table.schema);
        statement.setString(2, table.name);
        ResultSet row = statement.executeQuery();
        boolean mayUse = row.next() && row.getBoolean(1);
        isReadable = mayUse && row.getBoolean(2);
        isWritable = mayUse && row.getBoolean(3);
      }
    } else {
      try (Statement statement = connection.createStatement()) {
        statement.executeQuery("select * from " + qualifiedName(metadata, table) + " where 1 = 0");
      } catch (SQLException e) {
        if (!DENIED_STATES.contains(String.valueOf(e.getSQLState()))) {
          throw e;
        }
        isReadable = false;
      }
    }
    if (!isReadable) {
      tables.remove(table);
      if (isWritable) {
        unreadable.add(table);
      }
    }
  }

  private List<Table> list(String type) throws SQLException {
    List<Table> found = new ArrayList<>();
    try (ResultSet rows = metadata.getTables(catalog, null, "%", new String[] {type})) {
      while (rows.next()) {
        Table table = table(rows, "");
        if (!SYSTEM_SCHEMAS.contains(lower(table.schema))) {
          found.add(table);
        }
      }
    }
    return found;
  }

  private void findSequences(Connection connection) throws SQLException {
    try (Statement statement = connection.createStatement();
        ResultSet rows = statement.executeQuery("select sequence_name from information_schema.sequences")) {
      while (rows.next()) {
        freeSequences.add(lower(rows.getString(1)));
      }
    } catch (SQLException e) { // not every database has that view
      list("SEQUENCE").forEach(sequence -> freeSequences.add(lower(sequence.name)));
    }
  }

  private void addTable(Table table) throws SQLException {
    List<String> names = new ArrayList<>();
    try (ResultSet rows = metadata.getColumns(catalog, table.schema, table.name, "%")) {
      while (rows.next()) {
        if (table(rows, "").equals(table)) { // the name is a pattern
          names.add(noteColumn(table, rows));
        }
      }
    }
    if (!names.isEmpty() && names.stream().map(JdbcSchema::lower).allMatch(SEQUENCE_TABLE_COLUMNS::contains)) {
      freeSequences.add(lower(table.name));
      generated.removeIf(column -> column.table.equals(table));
    } else {
      tables.put(table, names);
    }
  }

  private String noteColumn(Table table, ResultSet row) throws SQLException {
    Column column = new Column(table, row.getString("COLUMN_NAME"));
    boolean isInteger =
        switch (row.getInt("DATA_TYPE")) {
          case Types.SMALLINT, Types.INTEGER, Types.BIGINT -> true;
          case Types.NUMERIC, Types.DECIMAL -> row.getInt("DECIMAL_DIGITS") == 0;
          default -> false;
        };
    if (isInteger) {
      integers.add(column);
    }
    String initial = lower(row.getString("COLUMN_DEF"));
    if (initial.matches(".*(nextval|next value for).*") || "YES".equals(row.getString("IS_AUTOINCREMENT"))) {
      generated.add(column);
      List.of(initial.split("\\W+")).forEach(freeSequences::remove);
    }
    return column.name;
  }

  /** Hibernate's sequence feeds every table, and any other only the one that it is named after, as in Python. */
  private void findSequenceKeys() throws SQLException {
    List<String> fed = freeSequences.stream().map(name -> name.replaceFirst("(_id)?_seq(uence)?s?$", "")).toList();
    boolean mayFeedAll = fed.contains("hibernate");
    for (Table table : tables.keySet()) {
      if (!mayFeedAll && !fed.contains(lower(table.name))) {
        continue;
      }
      List<Column> key = new ArrayList<>();
      try (ResultSet rows = metadata.getPrimaryKeys(catalog, table.schema, table.name)) {
        while (rows.next()) {
          key.add(new Column(table, rows.getString("COLUMN_NAME")));
        }
      }
      if (key.size() == 1 && integers.containsAll(key)) {
        generated.addAll(key);
      }
    }
  }

  private void followForeignKeys() throws SQLException {
    List<Reference> references = new ArrayList<>();
    for (Table table : tables.keySet()) {
      try (ResultSet rows = metadata.getImportedKeys(catalog, table.schema, table.name)) {
        while (rows.next()) {
          Column to = new Column(table(rows, "PK"), rows.getString("PKCOLUMN_NAME"));
          references.add(new Reference(new Column(table, rows.getString("FKCOLUMN_NAME")), to));
        }
      }
    }
    List<Column> referring;
    do {
      referring = references.stream().filter(key -> generated.contains(key.to)).map(Reference::from).toList();
    } while (generated.addAll(referring));
  }

  private static Table table(ResultSet row, String prefix) throws SQLException {
    return new Table(row.getString(prefix + "TABLE_SCHEM"), row.getString(prefix + "TABLE_NAME"));
  }

  private static String lower(String name) {
    return name == null ? "" : name.toLowerCase(Locale.ROOT);
  }
}
