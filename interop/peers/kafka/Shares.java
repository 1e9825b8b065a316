import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Reads the topic "jobs" in the share group "java" and acknowledges each record as its value says; a renewed one is accepted next.
 * Arguments: the server, and the number of records to handle. It prints the distinct deliveries as OFFSET#COUNT.
 */
public final class Shares {
    public static void main(String[] args) {
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "group.id", "java", "fetch.max.wait.ms", 20,
            "share.acknowledgement.mode", "explicit", "share.acquire.mode", "record_limit", "max.poll.records", 3);
        var seen = new TreeSet<String>();
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("jobs"));
            for (int left = Integer.parseInt(args[1]); left > 0; ) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    boolean first = seen.add(record.offset() + "#" + record.deliveryCount().orElseThrow());
                    consumer.acknowledge(record, first ? AcknowledgeType.valueOf(record.value()) : AcknowledgeType.ACCEPT);
                    left--;
                }
                consumer.commitSync().values().forEach(failure -> failure.ifPresent(e -> {
                    throw e;
                }));
            }
        }
        System.out.println(seen);
    }
}
