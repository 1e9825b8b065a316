import java.io.FileInputStream;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * For each client.properties file of the arguments, writes to the topic "open", reads that back and writes to "secret". It prints
 * how far it came and the error. With the first file it keeps writing until the client has re-authenticated.
 */
public final class Logins {
    public static void main(String[] files) throws Exception {
        for (String file : files) {
            Properties settings = new Properties();
            try (FileInputStream in = new FileInputStream(file)) {
                settings.load(in);
            }
            System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", settings.getProperty("sasl.oauthbearer.token.endpoint.url", ""));
            String read = "nothing";
            try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
                 var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
                long offset;
                do {
                    offset = producer.send(new ProducerRecord<>("open", "hello")).get().offset();
                } while (file.equals(files[0]) && !reauthenticated(producer));
                TopicPartition open = new TopicPartition("open", 0);
                consumer.assign(List.of(open));
                consumer.seek(open, offset);
                read = consumer.poll(Duration.ofMinutes(1)).iterator().next().value();
                producer.send(new ProducerRecord<>("secret", "hello")).get();
            } catch (ExecutionException e) {
                Throwable cause = e.getCause();
                while (cause.getCause() != null) {
                    cause = cause.getCause();
                }
                System.out.println("read " + read + ", then " + cause.getClass().getSimpleName());
            }
        }
    }

    private static boolean reauthenticated(KafkaProducer<?, ?> producer) {
        return producer.metrics().values().stream()
            .anyMatch(m -> m.metricName().name().equals("successful-reauthentication-total") && (double) m.metricValue() > 0);
    }
}
