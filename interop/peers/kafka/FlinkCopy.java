import java.util.concurrent.TimeUnit;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.table.api.TableEnvironment;

/**
 * Copies the topic "in" to "out" with Flink SQL, exactly once: FlinkCopy SERVER DIRECTORY [SAVEPOINT]. When standard input ends,
 * it stops with a savepoint and prints its path.
 */
public class FlinkCopy {
    public static void main(String[] args) throws Exception {
        Configuration config = new Configuration();
        config.setString("parallelism.default", "1");
        config.setString("execution.checkpointing.interval", "500 ms");
        config.setString("execution.checkpointing.dir", "file://" + args[1]);
        config.setString("execution.checkpointing.tolerable-failed-checkpoints", "100");
        config.setString("restart-strategy.type", "fixed-delay");
        config.setString("restart-strategy.fixed-delay.attempts", "20");
        config.setString("pekko.ask.timeout", "5 min");
        config.setString("heartbeat.timeout", "5 min");
        if (args.length > 2) {
            config.setString("execution.state-recovery.path", args[2]);
        }
        TableEnvironment tables = TableEnvironment.create(config);
        String kafka = "'connector' = 'kafka', 'format' = 'raw', 'properties.bootstrap.servers' = '" + args[0] + "'";
        tables.executeSql("CREATE TABLE source (line STRING) WITH (" + kafka
            + ", 'topic' = 'in', 'properties.group.id' = 'flink', 'scan.startup.mode' = 'earliest-offset')");
        tables.executeSql("CREATE TABLE sink (line STRING) WITH (" + kafka
            + ", 'topic' = 'out', 'sink.delivery-guarantee' = 'exactly-once', 'sink.transactional-id-prefix' = 'copy'"
            + ", 'properties.transaction.timeout.ms' = '600000')");
        JobClient job = tables.executeSql("INSERT INTO sink SELECT line FROM source").getJobClient().orElseThrow();
        job.getJobExecutionResult().exceptionally(failure -> {
            failure.printStackTrace();
            System.exit(1);
            return null;
        });
        System.in.readAllBytes();
        System.out.println(job.stopWithSavepoint(false, "file://" + args[1], SavepointFormatType.CANONICAL).get(5, TimeUnit.MINUTES));
        System.exit(0);
    }
}
