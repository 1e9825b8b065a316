import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Usage: Zones SERVERS TOPIC RECORDS SIZE produce|assign|MEMBERS
 *
 * <p>Writes keyed records in zone-1, or reads them all: alone, or as a group whose members take turns among three zones.
 */
public class Zones {
  public static void main(String[] args) throws Exception {
    String servers = args[0], topic = args[1], mode = args[4];
    int records = Integer.parseInt(args[2]);
    if (mode.equals("produce")) {
      produce(servers, topic, records, Integer.parseInt(args[3]));
      return;
    }
    Set<String> seen = ConcurrentHashMap.newKeySet();
    List<Thread> members = new ArrayList<>();
    for (int i = 0; i < (mode.equals("assign") ? 1 : Integer.parseInt(mode)); i++) {
      String zone = "zone-" + (i % 3 + 1);
      members.add(new Thread(() -> consume(servers, topic, mode, zone, records, seen)));
    }
    members.forEach(Thread::start);
    for (Thread member : members) {
      member.join();
    }
    System.exit(seen.size() == records ? 0 : 1);
  }

  static void produce(String servers, String topic, int records, int size) throws Exception {
    Map<String, Object> settings = Map.of(
        "bootstrap.servers", servers, "client.id", "writer,rack=zone-1", "batch.size", 1000000, "linger.ms", 100);
    try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new ByteArraySerializer())) {
      List<Future<RecordMetadata>> sent = new ArrayList<>();
      for (int i = 0; i < records; i++) {
        sent.add(producer.send(new ProducerRecord<>(topic, Integer.toString(i), new byte[size])));
      }
      for (var acknowledgement : sent) {
        acknowledgement.get();
      }
    }
  }

  static void consume(String servers, String topic, String mode, String zone, int records, Set<String> seen) {
    Map<String, Object> settings = Map.of(
        "bootstrap.servers", servers, "client.id", "reader-in-" + zone, "client.rack", zone,
        "group.id", topic + "-" + mode, "auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new ByteArrayDeserializer())) {
      if (mode.equals("assign")) {
        consumer.assign(consumer.partitionsFor(topic).stream().map(p -> new TopicPartition(topic, p.partition())).toList());
      } else {
        consumer.subscribe(List.of(topic));
      }
      while (seen.size() < records) {
        consumer.poll(Duration.ofMillis(200)).forEach(record -> seen.add(record.key()));
      }
    }
  }
}
