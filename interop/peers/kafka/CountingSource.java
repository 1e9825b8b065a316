import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.source.ExactlyOnceSupport;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

/** A source connector that writes 0, 1, 2 and so on to the topic "numbers", and continues from the offset that Connect kept. */
public final class CountingSource extends SourceConnector {
    private static final Map<String, String> PARTITION = Map.of("counter", "only");

    @Override public String version() { return "1"; }
    @Override public void start(Map<String, String> settings) {}
    @Override public void stop() {}
    @Override public ConfigDef config() { return new ConfigDef(); }
    @Override public Class<? extends Task> taskClass() { return Counter.class; }
    @Override public List<Map<String, String>> taskConfigs(int max) { return List.of(Map.of()); }
    @Override public ExactlyOnceSupport exactlyOnceSupport(Map<String, String> settings) { return ExactlyOnceSupport.SUPPORTED; }

    public static final class Counter extends SourceTask {
        private long next;

        @Override public String version() { return "1"; }
        @Override public void stop() {}

        @Override public void start(Map<String, String> settings) {
            Map<String, Object> offset = context.offsetStorageReader().offset(PARTITION);
            next = offset == null ? 0 : (Long) offset.get("next");
        }

        @Override public List<SourceRecord> poll() {
            List<SourceRecord> records = new ArrayList<>();
            for (int i = 0; i < 5; i++, next++) {
                records.add(new SourceRecord(PARTITION, Map.of("next", next + 1), "numbers", 0, Schema.STRING_SCHEMA, Long.toString(next)));
            }
            return records;
        }
    }
}
