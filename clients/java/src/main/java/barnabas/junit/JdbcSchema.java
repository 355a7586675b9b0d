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
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;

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

  private static final String POSTGRES_SEQUENCES =
      """
      select sequencename, coalesce(last_value + increment_by, start_value), increment_by from pg_sequences
      where (schemaname, sequencename) in (select sequence_schema, sequence_name from information_schema.sequences)
      """;
  private static final String H2_SEQUENCES = "select sequence_name, base_value, increment from information_schema.sequences";

  record Table(String schema, String name) {}

  /**
   * The columns to compare, and the other tables that the user may write.
   *
   * @param sequences the state of each that no column owns, as SEQUENCES in Python's tables.py describes it
   * @param keys each integer key that may come from one of those, with itself and the columns that refer to it
   */
  record Tables(
      Map<Table, List<String>> columns,
      Set<Table> unreadable,
      List<Map<String, Object>> sequences,
      Map<Column, Set<Column>> keys) {}

  record Column(Table table, String name) {}

  private record Reference(Column from, Column to) {}

  private final DatabaseMetaData metadata;
  private final String catalog;
  private final Map<Table, List<String>> tables = new LinkedHashMap<>();
  private final Map<String, Map<String, Object>> freeSequences = new TreeMap<>();
  private final List<Reference> references = new ArrayList<>();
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
    schema.findSequences();
    for (Table table : schema.list("TABLE")) {
      schema.addTable(table);
    }
    schema.findReferences();
    schema.addReferring(schema.generated);
    schema.generated.forEach(column -> schema.tables.get(column.table).remove(column.name));
    for (Table table : List.copyOf(schema.tables.keySet())) {
      schema.checkAccess(connection, table);
    }
    return new Tables(schema.tables, schema.unreadable, List.copyOf(schema.freeSequences.values()), schema.integerKeys());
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

  private void findSequences() throws SQLException {
    switch (metadata.getDatabaseProductName()) {
      case "PostgreSQL" -> addSequences("", POSTGRES_SEQUENCES);
      case "H2" -> addSequences("", H2_SEQUENCES);
      default -> {
        for (Table sequence : list("SEQUENCE")) { // as in MariaDB
          String state = "select '', next_not_cached_value, increment * greatest(cache_size, 1) from ";
          addSequences(sequence.name, state + qualifiedName(metadata, sequence));
        }
      }
    }
  }

  private void addSequences(String prefix, String query) {
    try (Statement statement = metadata.getConnection().createStatement();
        ResultSet rows = statement.executeQuery(query)) {
      while (rows.next()) {
        String name = lower(prefix + rows.getString(1));
        freeSequences.put(name, Map.of("name", name, "next", rows.getLong(2), "block", rows.getLong(3)));
      }
    } catch (SQLException e) {
      // The keys from a sequence that cannot be read are compared, as any other column is.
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
      boolean hasNames = names.size() > 1;
      String state = "select " + (hasNames ? "sequence_name" : "''") + ", next_val, 1 from ";
      addSequences(hasNames ? "" : table.name, state + qualifiedName(metadata, table));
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

  private Map<Column, Set<Column>> integerKeys() throws SQLException {
    Map<Column, Set<Column>> keys = new LinkedHashMap<>();
    for (Table table : freeSequences.isEmpty() ? Set.<Table>of() : tables.keySet()) {
      List<Column> key = new ArrayList<>();
      try (ResultSet rows = metadata.getPrimaryKeys(catalog, table.schema, table.name)) {
        while (rows.next()) {
          key.add(new Column(table, rows.getString("COLUMN_NAME")));
        }
      }
      if (key.size() == 1 && integers.containsAll(key) && !generated.containsAll(key)) {
        keys.put(key.get(0), addReferring(new LinkedHashSet<>(key)));
      }
    }
    return keys;
  }

  private void findReferences() throws SQLException {
    for (Table table : tables.keySet()) {
      try (ResultSet rows = metadata.getImportedKeys(catalog, table.schema, table.name)) {
        while (rows.next()) {
          Column to = new Column(table(rows, "PK"), rows.getString("PKCOLUMN_NAME"));
          references.add(new Reference(new Column(table, rows.getString("FKCOLUMN_NAME")), to));
        }
      }
    }
  }

  private Set<Column> addReferring(Set<Column> columns) {
    List<Column> referring;
    do {
      referring = references.stream().filter(key -> columns.contains(key.to)).map(Reference::from).toList();
    } while (columns.addAll(referring));
    return columns;
  }

  private static Table table(ResultSet row, String prefix) throws SQLException {
    return new Table(row.getString(prefix + "TABLE_SCHEM"), row.getString(prefix + "TABLE_NAME"));
  }

  private static String lower(String name) {
    return name == null ? "" : name.toLowerCase(Locale.ROOT);
  }
}
