import java.io.*;
import java.math.BigDecimal;
import java.nio.charset.StandardCharsets;
import java.sql.*;
import java.util.*;

/**
 * Uses pgJDBC on the server at PGHOST and PGPORT. Without an argument it checks the tables of postgres/tables.py. With one it answers the
 * statements of postgres/paths.py, in the binary format.
 */
public class PostgresJdbc {
    public static void main(String[] args) throws Exception {
        String url = "jdbc:postgresql://" + System.getenv("PGHOST") + ":" + System.getenv("PGPORT") + "/tidemark?user=ana";
        TimeZone.setDefault(TimeZone.getTimeZone(args.length > 0 ? "UTC" : "Europe/Berlin"));
        try (Connection db = DriverManager.getConnection(url + (args.length > 0 ? "&prepareThreshold=-1&options=-c%20postgres_semantics%3Doff" : ""))) {
            if (args.length > 0) {
                answer(db);
            } else {
                metadata(db);
                queries(db);
            }
        }
    }

    static void expect(String want, ResultSet rows, String... columns) throws SQLException {
        List<String> got = new ArrayList<>();
        while (rows.next()) {
            StringJoiner row = new StringJoiner(" ");
            for (String column : columns) row.add(rows.getString(column));
            got.add(row.toString());
        }
        if (!String.join(", ", got).matches(want)) throw new AssertionError(got + " is not " + want);
    }

    static void metadata(Connection db) throws SQLException {
        DatabaseMetaData meta = db.getMetaData();
        expect("tidemark", meta.getCatalogs(), "TABLE_CAT");
        expect("default, .*shop", meta.getSchemas(), "TABLE_SCHEM");
        expect("lines TABLE, orders TABLE", meta.getTables(db.getCatalog(), "shop", "%", new String[] {"TABLE"}), "TABLE_NAME", "TABLE_TYPE");
        expect("total numeric 12 YES, tags _text .* YES, token uuid .*",
            meta.getColumns(null, "shop", "orders", "t%"), "COLUMN_NAME", "TYPE_NAME", "COLUMN_SIZE", "IS_NULLABLE");
        expect("order 1, line 2", meta.getPrimaryKeys(null, "shop", "lines"), "COLUMN_NAME", "KEY_SEQ");
        expect("orders_pkey id", meta.getIndexInfo(null, "shop", "orders", false, true), "INDEX_NAME", "COLUMN_NAME");
        expect("id", meta.getBestRowIdentifier(null, "shop", "orders", 0, false), "COLUMN_NAME");
        expect("", meta.getImportedKeys(null, "shop", "orders"), "FK_NAME");
        expect("", meta.getExportedKeys(null, "shop", "orders"), "FK_NAME");
        expect("", meta.getProcedures(null, "shop", "%"), "PROCEDURE_NAME");
        expect("", meta.getFunctions(null, "shop", "%"), "FUNCTION_NAME");
        expect("", meta.getUDTs(null, "shop", "%", null), "TYPE_NAME");
        expect(".*int8.*", meta.getTypeInfo(), "TYPE_NAME");
        if (!meta.getSQLKeywords().contains("pivot") || !db.getSchema().equals("default") || !db.isValid(600)) throw new AssertionError();
        if (db.getTransactionIsolation() != Connection.TRANSACTION_READ_COMMITTED || meta.getMaxTableNameLength() < 63) throw new AssertionError();
    }

    static void queries(Connection db) throws SQLException {
        db.setSchema("shop");
        try (PreparedStatement lookup = db.prepareStatement("select city, total, placed from orders where id = ?")) {
            for (int i = 0; i < 8; i++) { // after five, the driver names the statement and asks for binary values
                lookup.setInt(1, 1);
                expect("Oslo 10.50 2026-07-01 12:30:00.25\\+02", lookup.executeQuery(), "city", "total", "placed");
            }
        }
        String text = "select id from orders where placed = ? and placed::date = ? and placed::timestamp = ? and total = ? and city = any(?)";
        try (PreparedStatement query = db.prepareStatement(text)) {
            query.setTimestamp(1, Timestamp.valueOf("2026-07-01 12:30:00.25"));
            query.setDate(2, java.sql.Date.valueOf("2026-07-01"));
            query.setTimestamp(3, Timestamp.valueOf("2026-07-01 12:30:00.25"));
            query.setBigDecimal(4, new BigDecimal("10.5"));
            query.setArray(5, db.createArrayOf("text", new String[] {"Oslo", "x"}));
            expect("1", query.executeQuery(), "id");
        }
        db.setAutoCommit(false);
        db.setReadOnly(true);
        try (Statement statement = db.createStatement()) {
            statement.setFetchSize(2);
            expect("0, 1, 2, 3, 4", statement.executeQuery("select n from numbers where n < 5 order by 1"), "n");
        }
        db.commit();
    }

    /** Each line has hexadecimal fields: a statement, and in an answer the number of columns or an error, and then the values. */
    static void answer(Connection db) throws IOException {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            List<String> fields = new ArrayList<>();
            String text = new String(HexFormat.of().parseHex(line), StandardCharsets.UTF_8);
            try (PreparedStatement statement = db.prepareStatement(text); ResultSet rows = statement.executeQuery()) {
                int width = rows.getMetaData().getColumnCount();
                fields.add(Integer.toString(width));
                while (rows.next()) {
                    for (int i = 1; i <= width; i++) fields.add(forDuckDB(rows, i));
                }
            } catch (SQLException error) {
                fields = List.of(error.toString());
            }
            StringJoiner out = new StringJoiner(",");
            for (String field : fields) out.add(field == null ? "-" : HexFormat.of().formatHex(field.getBytes(StandardCharsets.UTF_8)));
            System.out.println(out);
        }
    }

    static String forDuckDB(ResultSet rows, int column) throws SQLException {
        Object value = rows.getObject(column);
        if (value instanceof byte[] bytes) return HexFormat.of().withPrefix("\\x").formatHex(bytes);
        if (value instanceof Array array) return Arrays.toString((Object[]) array.getArray());
        if (value instanceof Time) return rows.getObject(column, java.time.LocalTime.class).toString();
        return rows.getString(column);
    }
}
