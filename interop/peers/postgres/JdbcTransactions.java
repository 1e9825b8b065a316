import java.io.*;
import java.sql.*;
import java.util.*;

/**
 * Runs the transactions of postgres/transactions.py on the server at a URL. A line has a mode and its steps, with tabs between them.
 * A step has a statement and, each after a semicolon, its sets of integers. The answer is a line with the counts, or with a SQLSTATE.
 */
public class JdbcTransactions {
    public static void main(String[] args) throws Exception {
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        Connection db = DriverManager.getConnection(args[0]);
        for (String line; (line = lines.readLine()) != null; ) {
            List<String> steps = new ArrayList<>(List.of(line.split("\t")));
            String mode = steps.removeFirst();
            try {
                System.out.println(mode.equals("query") ? query(db, steps) : block(db, steps, mode));
            } catch (SQLException e) {
                System.out.println(e.getSQLState());
                if (!db.getAutoCommit()) db.rollback();
            }
            if (db.isClosed()) db = DriverManager.getConnection(args[0]);
        }
        db.close();
    }

    /** Sends all statements in one call, which the driver splits. */
    static List<Integer> query(Connection db, List<String> statements) throws SQLException {
        db.setAutoCommit(true);
        try (Statement statement = db.createStatement()) {
            statement.execute(String.join("; ", statements));
        }
        return List.of();
    }

    static List<Integer> block(Connection db, List<String> steps, String end) throws SQLException {
        db.setAutoCommit(false);
        List<Integer> counts = new ArrayList<>();
        for (String step : steps) counts.add(run(db, step.split(";", -1)));
        switch (end) {
            case "commit" -> db.commit();
            case "rollback" -> db.rollback();
            default -> db.abort(Runnable::run);
        }
        return counts;
    }

    static int run(Connection db, String[] step) throws SQLException {
        try (PreparedStatement statement = db.prepareStatement(step[0])) {
            for (int set = 1; set < step.length; set++) {
                int at = 0;
                for (String value : step[set].split(",")) {
                    if (!value.isEmpty()) statement.setLong(++at, Long.parseLong(value));
                }
                if (step.length > 2) statement.addBatch();
            }
            if (step.length > 2) return Arrays.stream(statement.executeBatch()).sum();
            if (!statement.execute()) return statement.getUpdateCount();
            int rows = 0;
            for (ResultSet result = statement.getResultSet(); result.next(); ) rows++;
            return rows;
        }
    }
}
