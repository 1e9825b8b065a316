import org.apache.flink.configuration.Configuration;
import org.apache.flink.table.api.TableEnvironment;

/** Keeps the totals of the topic "events" by customer and minute in the topic "totals": FlinkTotals SERVER DIRECTORY. */
public class FlinkTotals {
    public static void main(String[] args) throws Exception {
        Configuration config = new Configuration();
        config.setString("parallelism.default", "1");
        config.setString("pipeline.object-reuse", "true");
        config.setString("execution.checkpointing.interval", "10 s");
        config.setString("execution.checkpointing.dir", "file://" + args[1]);
        config.setString("restart-strategy.type", "none");
        // Like a view, it then writes a group at most once in 500 ms.
        config.setString("table.exec.mini-batch.enabled", "true");
        config.setString("table.exec.mini-batch.allow-latency", "500 ms");
        config.setString("table.exec.mini-batch.size", "100000");
        TableEnvironment tables = TableEnvironment.create(config);
        String server = "'properties.bootstrap.servers' = '" + args[0] + "'";
        tables.executeSql("CREATE TABLE events (customer BIGINT, ts TIMESTAMP(6), total BIGINT) WITH ('connector' = 'kafka', " + server
            + ", 'topic' = 'events', 'properties.group.id' = 'flink', 'scan.startup.mode' = 'earliest-offset'"
            + ", 'format' = 'json', 'json.timestamp-format.standard' = 'ISO-8601')");
        tables.executeSql("CREATE TABLE totals (customer BIGINT, `minute` TIMESTAMP(0), n BIGINT, total BIGINT"
            + ", PRIMARY KEY (customer, `minute`) NOT ENFORCED) WITH ('connector' = 'upsert-kafka', " + server
            + ", 'topic' = 'totals', 'key.format' = 'json', 'value.format' = 'json')");
        tables.executeSql("INSERT INTO totals SELECT customer, FLOOR(ts TO MINUTE), COUNT(*), SUM(total) FROM events"
            + " GROUP BY customer, FLOOR(ts TO MINUTE)").await();
    }
}
