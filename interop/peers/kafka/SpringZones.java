import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.ConcurrentMessageListenerContainer;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.MessageListener;

/**
 * Usage: SpringZones SERVERS TOPIC RECORDS SIZE CLIENT_ID produce|consume [RACK]
 *
 * <p>Writes keyed records, or reads them all in a new group, with the defaults of Spring Kafka, which appends to the client id.
 */
public class SpringZones {
  public static void main(String[] args) throws Exception {
    Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", args[0], "client.id", args[4]));
    if (args.length > 6) {
      settings.put("client.rack", args[6]);
    }
    if (args[5].equals("produce")) {
      produce(settings, args[1], Integer.parseInt(args[2]), Integer.parseInt(args[3]));
    } else {
      consume(settings, args[1], Integer.parseInt(args[2]));
    }
  }

  static void produce(Map<String, Object> settings, String topic, int records, int size) throws Exception {
    var factory = new DefaultKafkaProducerFactory<>(settings, new StringSerializer(), new ByteArraySerializer());
    var template = new KafkaTemplate<>(factory);
    Random random = new Random();
    List<Future<?>> sent = new ArrayList<>();
    for (int i = 0; i < records; i++) {
      byte[] value = new byte[size];
      random.nextBytes(value);
      sent.add(template.send(topic, Integer.toString(i), value));
    }
    for (var acknowledgement : sent) {
      acknowledgement.get();
    }
    factory.destroy();
  }

  static void consume(Map<String, Object> settings, String topic, int records) throws Exception {
    settings.putAll(Map.of("group.id", UUID.randomUUID().toString(), "auto.offset.reset", "earliest"));
    Set<String> seen = ConcurrentHashMap.newKeySet();
    var properties = new ContainerProperties(topic);
    properties.setMessageListener((MessageListener<String, byte[]>) record -> seen.add(record.key()));
    var factory = new DefaultKafkaConsumerFactory<>(settings, new StringDeserializer(), new ByteArrayDeserializer());
    var container = new ConcurrentMessageListenerContainer<>(factory, properties);
    container.start();
    while (seen.size() < records) {
      Thread.sleep(50);
    }
    container.stop();
  }
}
