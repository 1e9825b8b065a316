import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.LongFunction;
import org.apache.fluss.client.Connection;
import org.apache.fluss.client.ConnectionFactory;
import org.apache.fluss.client.lookup.LookupResult;
import org.apache.fluss.client.lookup.Lookuper;
import org.apache.fluss.client.table.Table;
import org.apache.fluss.client.table.scanner.ScanRecord;
import org.apache.fluss.client.table.scanner.log.LogScanner;
import org.apache.fluss.client.table.writer.AppendWriter;
import org.apache.fluss.client.table.writer.TableWriter;
import org.apache.fluss.client.table.writer.UpsertWriter;
import org.apache.fluss.config.Configuration;
import org.apache.fluss.metadata.Schema;
import org.apache.fluss.metadata.TableDescriptor;
import org.apache.fluss.metadata.TablePath;
import org.apache.fluss.row.BinaryString;
import org.apache.fluss.row.GenericRow;
import org.apache.fluss.row.TimestampLtz;
import org.apache.fluss.types.DataTypes;

/**
 * Runs the steps of heavy/fluss_test.go, which defines the rows, with Fluss's client in its default settings. It reads
 * lines of OPERATION TABLE FIRST ROWS KEYS and answers each with the sum of the customers that it has read.
 * The operation "hold" takes a file of heavy/writers_test.go in the place of TABLE, and "send" appends ROWS of those to a table that
 * "prepare" has created.
 */
public class FlussClient {
    static final int LOOKUPS_IN_FLIGHT = 20_000;
    static final int WIDE_PAGE_BYTES = 1000;
    static final BinaryString[] PAGES = new BinaryString[1000];
    static Schema heldSchema;
    static List<GenericRow> heldRows;

    public static void main(String[] args) throws Exception {
        for (int i = 0; i < PAGES.length; i++) {
            PAGES[i] = BinaryString.fromString("/products/item-" + i);
        }
        Connection connection = ConnectionFactory.createConnection(Configuration.fromMap(Map.of("bootstrap.servers", args[0])));
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        try {
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                String[] words = line.split(" ");
                if (words[0].equals("hold")) {
                    hold(Files.readAllLines(Path.of(words[1])));
                    System.out.println(0);
                    continue;
                }
                TablePath path = TablePath.of("fluss", words[1]);
                System.out.println(run(connection, words[0], path, Long.parseLong(words[2]), Long.parseLong(words[3]), Long.parseLong(words[4])));
            }
        } catch (Exception e) {
            e.printStackTrace();
        }
        Runtime.getRuntime().halt(0); // the client's threads would keep the JVM alive
    }

    static long run(Connection connection, String operation, TablePath path, long first, long rows, long keys) throws Exception {
        if (operation.equals("create")) {
            Schema.Builder schema = Schema.newBuilder().column("id", DataTypes.BIGINT()).column("at", DataTypes.BIGINT())
                    .column("customer", DataTypes.INT()).column("amount", DataTypes.DOUBLE()).column("page", DataTypes.STRING());
            if (keys > 0) {
                schema.primaryKey("id");
            }
            connection.getAdmin().createTable(path, TableDescriptor.builder().schema(schema.build()).distributedBy(1).build(), false).get();
            return 0;
        }
        if (operation.equals("prepare")) {
            connection.getAdmin().createTable(path, TableDescriptor.builder().schema(heldSchema).distributedBy(1).build(), false).get();
            return 0;
        }
        Table table = connection.getTable(path);
        boolean wide = path.getTableName().equals("wide");
        switch (operation) {
            case "append" -> {
                AppendWriter writer = table.newAppend().createWriter();
                write(writer, first, rows, i -> writer.append(row(i, i, wide)));
            }
            case "send" -> {
                AppendWriter writer = table.newAppend().createWriter();
                write(writer, first, rows, i -> writer.append(heldRows.get((int) (i % heldRows.size()))));
            }
            case "load" -> {
                UpsertWriter writer = table.newUpsert().createWriter();
                write(writer, first, rows, i -> writer.upsert(row(i, i, wide)));
            }
            case "insert" -> {
                UpsertWriter writer = table.newUpsert().createWriter();
                write(writer, first, rows, i -> writer.upsert(row(i * 2654435761L % keys, i, wide)));
            }
            case "upsert" -> {
                UpsertWriter writer = table.newUpsert().createWriter();
                write(writer, first, rows, i -> writer.upsert(row(mix(~i) % keys, i, wide)));
            }
            case "scan" -> {
                return scan(table, rows);
            }
            case "lookup" -> {
                return lookup(table.newLookup().createLookuper(), first, rows, keys);
            }
            default -> throw new IllegalArgumentException(operation);
        }
        return 0;
    }

    static void hold(List<String> lines) {
        String[] names = lines.get(0).split("\t"), types = lines.get(1).split("\t");
        Schema.Builder schema = Schema.newBuilder();
        for (int i = 0; i < names.length; i++) {
            schema.column(names[i], switch (types[i]) {
                case "int32" -> DataTypes.INT();
                case "int64" -> DataTypes.BIGINT();
                case "float64" -> DataTypes.DOUBLE();
                case "timestamp" -> DataTypes.TIMESTAMP_LTZ(0);
                case "utf8" -> DataTypes.STRING();
                default -> throw new IllegalArgumentException(types[i]);
            });
        }
        heldSchema = schema.build();
        heldRows = new ArrayList<>();
        for (String line : lines.subList(2, lines.size())) {
            String[] cells = line.split("\t", -1);
            GenericRow row = new GenericRow(cells.length);
            for (int i = 0; i < cells.length; i++) {
                row.setField(i, cells[i].equals("(null)") ? null : parse(types[i], cells[i]));
            }
            heldRows.add(row);
        }
    }

    static Object parse(String type, String text) {
        return switch (type) {
            case "int32" -> Integer.valueOf(text);
            case "int64" -> Long.valueOf(text);
            case "float64" -> Double.valueOf(text);
            case "timestamp" -> TimestampLtz.fromEpochMillis(1000 * Long.parseLong(text));
            default -> BinaryString.fromString(text);
        };
    }

    static long mix(long x) {
        x = (x + 1) * 0x9e3779b97f4a7c15L;
        x = (x ^ x >>> 30) * 0xbf58476d1ce4e5b9L;
        x = (x ^ x >>> 27) * 0x94d049bb133111ebL;
        return (x ^ x >>> 31) >>> 1;
    }

    static BinaryString widePage(long i) {
        byte[] page = new byte[WIDE_PAGE_BYTES];
        long bits = 0;
        for (int at = 0; at < page.length; at++) {
            if (at % 10 == 0) {
                bits = mix(i * WIDE_PAGE_BYTES + at);
            }
            page[at] = (byte) ('0' + (bits & 63));
            bits >>= 6;
        }
        return BinaryString.fromBytes(page);
    }

    static GenericRow row(long id, long i, boolean wide) {
        long r = mix(i);
        BinaryString page = wide ? widePage(i) : PAGES[(int) ((r >> 40) % 1000)];
        return GenericRow.of(id, 1_700_000_000_000L + i, (int) (r % 100_000), (r >> 20) % 100_000 / 100.0, page);
    }

    static void write(TableWriter writer, long first, long rows, LongFunction<CompletableFuture<?>> send) throws Exception {
        AtomicReference<Throwable> failure = new AtomicReference<>();
        for (long i = first; i < first + rows; i++) {
            send.apply(i).exceptionally(e -> {
                failure.set(e);
                return null;
            });
        }
        writer.flush();
        if (failure.get() != null) {
            throw new Exception(failure.get());
        }
    }

    static long scan(Table table, long rows) throws Exception {
        long sum = 0;
        try (LogScanner scanner = table.newScan().createLogScanner()) {
            scanner.subscribeFromBeginning(0);
            while (rows > 0) {
                for (ScanRecord record : scanner.poll(Duration.ofSeconds(1))) {
                    sum += record.getRow().getInt(2);
                    rows--;
                }
            }
        }
        return sum;
    }

    static long lookup(Lookuper lookuper, long first, long rows, long keys) throws Exception {
        long sum = 0;
        ArrayDeque<CompletableFuture<LookupResult>> pending = new ArrayDeque<>();
        for (long i = first; i < first + rows || !pending.isEmpty(); i++) {
            if (i < first + rows) {
                pending.add(lookuper.lookup(GenericRow.of(mix(~i) % keys)));
            }
            if (i >= first + rows || pending.size() > LOOKUPS_IN_FLIGHT) {
                sum += pending.remove().get().getSingletonRow().getInt(2);
            }
        }
        return sum;
    }
}
