import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * A producer and a group's consumer, both with default settings. Arguments: the servers, and the topic.
 *
 * <p>Each line of the standard input has values in hexadecimal. The answer is "ok" once the consumer has read each of them at the
 * offset that the producer was told.
 */
public final class RoundTrip {
    private record Position(int partition, long offset) {}

    private static final HexFormat HEX = HexFormat.of();
    private static final Duration POLL = Duration.ofMillis(100);

    public static void main(String[] args) throws Exception {
        String topic = args[1];
        Map<String, Object> producerSettings = Map.of("bootstrap.servers", args[0]);
        Map<String, Object> consumerSettings = Map.of("bootstrap.servers", args[0], "group.id", topic);
        try (var producer = new KafkaProducer<>(producerSettings, new ByteArraySerializer(), new ByteArraySerializer());
                var consumer = new KafkaConsumer<>(consumerSettings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (consumer.assignment().isEmpty()) {
                consumer.poll(POLL);
            }
            // A new group begins at the end, which it must have found before the first record.
            consumer.assignment().forEach(consumer::position);
            consumer.commitSync();

            BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
            for (String line = in.readLine(); line != null; line = in.readLine()) {
                consume(consumer, produce(producer, topic, line.split(" ")));
                System.out.println("ok");
            }
        }
    }

    private static Map<Position, String> produce(KafkaProducer<byte[], byte[]> producer, String topic, String[] values) throws Exception {
        List<Future<RecordMetadata>> answers = new ArrayList<>();
        for (int i = 0; i < values.length; i++) {
            answers.add(producer.send(new ProducerRecord<>(topic, Integer.toString(i).getBytes(), HEX.parseHex(values[i]))));
            if (i % 10 == 0) {
                Thread.sleep(10); // spreads the requests, so that a kill finds some in flight
            }
        }
        Map<Position, String> produced = new HashMap<>();
        for (int i = 0; i < values.length; i++) {
            RecordMetadata answer = answers.get(i).get();
            if (produced.put(new Position(answer.partition(), answer.offset()), values[i]) != null) {
                throw new IllegalStateException("two records were acknowledged at " + answer);
            }
        }
        return produced;
    }

    /** Ignores other offsets, because a consumer reads records again after it has rejoined its group. */
    private static void consume(KafkaConsumer<byte[], byte[]> consumer, Map<Position, String> unread) {
        while (!unread.isEmpty()) {
            for (var record : consumer.poll(POLL)) {
                Position position = new Position(record.partition(), record.offset());
                String expected = unread.remove(position);
                if (expected != null && !expected.equals(HEX.formatHex(record.value()))) {
                    throw new IllegalStateException("another record is at " + position);
                }
            }
        }
    }
}
