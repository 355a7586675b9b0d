package barnabas.junit;

import java.sql.Connection;
import java.sql.DatabaseMetaData;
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

  record Table(String schema, String name) {}

  private record Column(Table table, String name) {}

  private record Reference(Column from, Column to) {}

  private final DatabaseMetaData metadata;
  private final String catalog;
  private final Map<Table, List<String>> tables = new LinkedHashMap<>();
  private final Set<String> freeSequences = new HashSet<>();
  private final Set<Column> integers = new HashSet<>();
  private final Set<Column> generated = new HashSet<>();

  private JdbcSchema(Connection connection) throws SQLException {
    metadata = connection.getMetaData();
    catalog = connection.getCatalog();
  }

  /** The connection must be in auto-commit mode, because a query may fail. */
  static Map<Table, List<String>> comparableColumns(Connection connection) throws SQLException {
    JdbcSchema schema = new JdbcSchema(connection);
    schema.findSequences(connection);
    for (Table table : schema.list("TABLE")) {
      schema.addTable(table);
    }
    schema.findSequenceKeys();
    schema.followForeignKeys();
    schema.generated.forEach(column -> schema.tables.get(column.table).remove(column.name));
    return schema.tables;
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

  /** A sequence that is named after a table feeds that table. Any other may feed every table. */
  private void findSequenceKeys() throws SQLException {
    List<String> fed = freeSequences.stream().map(name -> name.replaceFirst("(_id)?_seq(uence)?$", "")).toList();
    boolean mayFeedAll = !tables.keySet().stream().map(table -> lower(table.name)).toList().containsAll(fed);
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
