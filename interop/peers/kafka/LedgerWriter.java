import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HexFormat;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Runs the commands of the ledger's TxnPeer. Arguments: the servers, and the transactional id. */
public final class LedgerWriter {
    private final Map<String, Object> settings;
    private final KafkaConsumer<byte[], byte[]> group;
    private KafkaProducer<byte[], byte[]> producer;

    private LedgerWriter(String servers, String id) {
        settings = Map.of("bootstrap.servers", servers, "transactional.id", id);
        group = new KafkaConsumer<>(Map.of("bootstrap.servers", servers, "group.id", id), new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    public static void main(String[] args) throws Exception {
        LedgerWriter writer = new LedgerWriter(args[0], args[1]);
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            try {
                writer.run(line.split(" "));
                System.out.println("ok");
            } catch (KafkaException | IllegalStateException failure) {
                System.out.println(failure.toString().replace('\n', ' '));
            }
        }
    }

    private void run(String[] words) {
        switch (words[0]) {
            case "init" -> {
                if (producer != null) {
                    producer.close(Duration.ZERO);
                }
                producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
                producer.initTransactions();
            }
            case "begin" -> producer.beginTransaction();
            case "send" -> {
                var record = new ProducerRecord<>(words[1], Integer.valueOf(words[2]), bytes(words[3]), bytes(words[4]));
                record.headers().add(words[5], bytes(words[6]));
                producer.send(record);
            }
            case "offset" -> {
                producer.flush();
                var offsets = Map.of(new TopicPartition(words[1], 0), new OffsetAndMetadata(Long.parseLong(words[2])));
                producer.sendOffsetsToTransaction(offsets, group.groupMetadata());
            }
            case "commit" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            default -> throw new IllegalArgumentException(words[0]);
        }
    }

    private static byte[] bytes(String hex) {
        return hex.equals("-") ? null : HexFormat.of().parseHex(hex);
    }
}
