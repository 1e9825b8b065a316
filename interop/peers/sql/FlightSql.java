import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.math.BigDecimal;
import java.sql.*;
import java.time.Instant;
import java.util.*;
import java.util.concurrent.Callable;

/** Reads the table that sql/flight_sql_jdbc.py has written with the Flight SQL JDBC driver. Its argument is the URL. */
public class FlightSql {
    static void equal(Object want, Object got) {
        if (!Objects.equals(want, got)) {
            throw new AssertionError("want " + want + ", got " + got);
        }
    }

    static List<String> column(ResultSet rows, String name) throws SQLException {
        List<String> values = new ArrayList<>();
        try (rows) {
            while (rows.next()) {
                values.add(rows.getString(name));
            }
        }
        return values;
    }

    static void types(Statement statement) throws SQLException {
        try (ResultSet rows = statement.executeQuery("select * from shop.kinds where id = 1")) {
            equal(true, rows.next());
            for (int i = 1; i <= rows.getMetaData().getColumnCount(); i++) {
                Objects.requireNonNull(rows.getObject(i), rows.getMetaData().getColumnName(i));
            }
            equal(200, rows.getInt("u8"));
            equal(new BigDecimal("18446744073709551615"), rows.getObject("u64"));
            equal(1.5f, rows.getObject("f16"));
            equal("a", rows.getString("name"));
            Calendar utc = Calendar.getInstance(TimeZone.getTimeZone("UTC"));
            equal(Instant.parse("2026-01-31T08:00:00Z"), rows.getTimestamp("at", utc).toInstant());
            equal(false, rows.next());
        }
    }

    static void parameters(Connection connection) throws SQLException {
        try (PreparedStatement query = connection.prepareStatement("select name from shop.kinds where id = ? or name = ?")) {
            query.setLong(1, 1);
            query.setString(2, "it's");
            equal(List.of("a", "it's"), column(query.executeQuery(), "name"));
            query.setLong(1, 9);
            equal(List.of("it's"), column(query.executeQuery(), "name"));
        }
        try (PreparedStatement query = connection.prepareStatement("select count(*) from shop.kinds where u8 = ? and at = ?")) {
            query.setInt(1, 200);
            query.setTimestamp(2, Timestamp.from(Instant.parse("2026-01-31T08:00:00Z")));
            equal(List.of("1"), column(query.executeQuery(), "count"));
        }
    }

    static void wholeSql(Connection connection) throws SQLException {
        String join = "select a.name, count(*) as smaller, sum(b.u8) as total, max(b.u64) as most, min(b.\"at\") as earliest"
            + " from tidemark.shop.kinds a join shop.kinds b on b.id < a.id where a.id > ? group by 1 order by smaller desc";
        try (PreparedStatement query = connection.prepareStatement(join)) {
            query.setLong(1, 1);
            equal(List.of("201", "200"), column(query.executeQuery(), "total"));
            query.setLong(1, 2);
            try (ResultSet rows = query.executeQuery()) {
                equal(true, rows.next());
                equal(2L, rows.getObject("smaller"));
                equal(new BigDecimal("18446744073709551615"), rows.getObject("most"));
                equal(Timestamp.from(Instant.parse("2026-01-31T08:00:00Z")), rows.getObject("earliest"));
                equal(false, rows.next());
            }
        }
        try (Statement statement = connection.createStatement()) {
            equal(Arrays.asList("it's", "a", null), column(statement.executeQuery("select name from shop.kinds order by name desc"), "name"));
        }
    }

    static void catalog(DatabaseMetaData catalog) throws SQLException {
        equal("Tidemark", catalog.getDatabaseProductName());
        equal("\"", catalog.getIdentifierQuoteString());
        equal(false, catalog.supportsTransactions());
        equal(List.of("tidemark"), column(catalog.getCatalogs(), "TABLE_CAT"));
        equal(List.of("shop"), column(catalog.getSchemas(null, "sh%"), "TABLE_SCHEM"));
        equal(List.of("kinds"), column(catalog.getTables("tidemark", "shop", "k%", null), "TABLE_NAME"));
        equal(List.of("u8", "u64"), column(catalog.getColumns(null, "shop", "kinds", "u%"), "COLUMN_NAME"));
        equal(List.of("SMALLINT", "DECIMAL"), column(catalog.getColumns(null, "shop", "kinds", "u%"), "TYPE_NAME"));
        equal(List.of("id"), column(catalog.getPrimaryKeys(null, "shop", "kinds"), "COLUMN_NAME"));
        equal(List.of(), column(catalog.getImportedKeys(null, "shop", "kinds"), "FK_NAME"));
    }

    /** Tools ask all of these when they connect. */
    static void properties(DatabaseMetaData catalog) throws SQLException, IllegalAccessException {
        Set<String> broken = new TreeSet<>();
        for (Method method : DatabaseMetaData.class.getMethods()) {
            try {
                if (method.getParameterCount() == 0 && method.invoke(catalog) instanceof ResultSet rows) {
                    rows.close();
                }
            } catch (InvocationTargetException failure) {
                broken.add(method.getName() + ": " + failure.getCause());
            }
        }
        equal(Set.of(), broken);
        equal(false, catalog.isReadOnly());
        equal(true, catalog.supportsGroupBy() && catalog.supportsFullOuterJoins() && catalog.supportsUnionAll());
        equal(false, catalog.supportsConvert(Types.INTEGER, Types.VARCHAR));
        equal(true, catalog.supportsTransactionIsolationLevel(Connection.TRANSACTION_NONE));
        equal(false, catalog.supportsTransactionIsolationLevel(Connection.TRANSACTION_SERIALIZABLE));
    }

    static void writes(Connection connection, Statement statement) throws SQLException {
        equal(3, statement.executeUpdate("create table copied as select id, name, price from shop.kinds"));
        try (PreparedStatement insert = connection.prepareStatement("insert into copied values (?, ?, ?)")) {
            insert.setLong(1, 4);
            insert.setString(2, "d");
            insert.setBigDecimal(3, new BigDecimal("2.25"));
            equal(1, insert.executeUpdate());
        }
        equal(2, statement.executeUpdate("delete from copied where id < 3"));
        equal(Arrays.asList(null, "2.25"), column(statement.executeQuery("select price from copied order by id"), "price"));
    }

    /** Unless the URL names the JVM's zone, a time is text or an error, and never shifted. */
    static void timesAsText(Connection connection) throws SQLException {
        try (PreparedStatement query = connection.prepareStatement("select \"at\", day from shop.kinds where \"at\" = ?")) {
            query.setString(1, "2026-01-31T03:00:00-05:00");
            try (ResultSet rows = query.executeQuery()) {
                equal(true, rows.next());
                equal("2026-01-31T08:00:00Z", rows.getObject(1));
                equal("2026-01-31", rows.getDate(2).toString());
                refused(() -> rows.getTimestamp(1));
            }
            refused(() -> {
                query.setTimestamp(1, Timestamp.from(Instant.parse("2026-01-31T08:00:00Z")));
                return query.executeQuery();
            });
        }
    }

    static void refused(Callable<Object> call) {
        Object result;
        try {
            result = call.call();
        } catch (Exception expected) {
            return;
        }
        throw new AssertionError("want an error, got " + result);
    }

    public static void main(String[] args) throws SQLException, IllegalAccessException {
        try (Connection connection = DriverManager.getConnection(args[0]); Statement statement = connection.createStatement()) {
            if (!args[0].contains("jvm-time-zone")) {
                timesAsText(connection);
                return;
            }
            types(statement);
            parameters(connection);
            wholeSql(connection);
            catalog(connection.getMetaData());
            properties(connection.getMetaData());
            writes(connection, statement);
        }
    }
}
