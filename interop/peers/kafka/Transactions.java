import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.serialization.StringSerializer;

/** Commits, aborts, is fenced, and commits again. Arguments: the server, and a topic that is also the transactional id. */
public final class Transactions {
    public static void main(String[] args) throws Exception {
        KafkaProducer<String, String> first = start(args);
        write(first, args[1], "committed").commitTransaction();
        write(first, args[1], "aborted").abortTransaction();
        write(first, args[1], "fenced");
        KafkaProducer<String, String> second = start(args);
        try {
            first.commitTransaction();
            throw new AssertionError("a fenced producer has committed");
        } catch (ProducerFencedException expected) {
            write(second, args[1], "last").commitTransaction();
        }
    }

    private static KafkaProducer<String, String> start(String[] args) {
        KafkaProducer<String, String> producer = new KafkaProducer<>(
            Map.of("bootstrap.servers", args[0], "transactional.id", args[1]), new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        return producer;
    }

    private static KafkaProducer<String, String> write(KafkaProducer<String, String> producer, String topic, String value) throws Exception {
        producer.beginTransaction();
        producer.send(new ProducerRecord<>(topic, value)).get();
        return producer;
    }
}
