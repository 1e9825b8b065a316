import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Usage: Zones SERVERS TOPIC RECORDS SIZE CLIENT_ID produce|consume [RACK]
 *
 * <p>Writes keyed records, or reads them all in a new group, with the client's defaults. With a rack, the producer writes
 * records without keys, and chooses their partitions by that rack.
 */
public class Zones {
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
    boolean byRack = settings.containsKey("client.rack");
    if (byRack) {
      settings.put("partitioner.rack.aware", true);
    }
    Random random = new Random();
    try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new ByteArraySerializer())) {
      List<Future<RecordMetadata>> sent = new ArrayList<>();
      for (int i = 0; i < records; i++) {
        byte[] value = new byte[size];
        random.nextBytes(value);
        sent.add(producer.send(new ProducerRecord<>(topic, byRack ? null : Integer.toString(i), value)));
      }
      for (var acknowledgement : sent) {
        acknowledgement.get();
      }
    }
  }

  static void consume(Map<String, Object> settings, String topic, int records) {
    settings.putAll(Map.of("group.id", UUID.randomUUID().toString(), "auto.offset.reset", "earliest"));
    Set<String> seen = new HashSet<>();
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new ByteArrayDeserializer())) {
      consumer.subscribe(List.of(topic));
      while (seen.size() < records) {
        consumer.poll(Duration.ofMillis(200)).forEach(record -> seen.add(record.key()));
      }
    }
  }
}
