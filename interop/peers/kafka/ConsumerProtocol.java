import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.tools.consumer.group.ConsumerGroupCommand;

/**
 * Moves a live group to the consumer protocol and back, and prints what kafka-consumer-groups says of it halfway.
 * Arguments: the server, and the name of both the group and its topic of four partitions.
 */
public final class ConsumerProtocol {
    private static final List<KafkaConsumer<String, String>> MEMBERS = new ArrayList<>();
    private static String server;
    private static String name;
    private static Admin admin;

    public static void main(String[] args) throws Exception {
        server = args[0];
        name = args[1];
        admin = Admin.create(Map.of("bootstrap.servers", server));
        Map<String, Object> classic = Map.of(
            "heartbeat.interval.ms", 100, "partition.assignment.strategy", CooperativeStickyAssignor.class.getName());
        member(classic).subscribe(List.of(name));
        settle(GroupType.CLASSIC);
        member(Map.of("group.protocol", "consumer")).subscribe(new SubscriptionPattern(name + ".*"));
        settle(GroupType.CONSUMER);
        MEMBERS.remove(0).close();
        member(Map.of("group.protocol", "consumer", "group.remote.assignor", "range")).subscribe(List.of(name));
        settle(GroupType.CONSUMER);
        for (String view : List.of("--state", "--members", "--offsets")) {
            ConsumerGroupCommand.main(new String[] {"--bootstrap-server", server, "--describe", "--group", name, view});
        }
        member(classic).subscribe(List.of(name));
        settle(GroupType.CONSUMER);
        MEMBERS.remove(0).close();
        MEMBERS.remove(0).close();
        settle(GroupType.CLASSIC);
        MEMBERS.remove(0).close();
        System.out.println("passed");
    }

    private static KafkaConsumer<String, String> member(Map<String, Object> own) {
        Map<String, Object> settings = new HashMap<>(own);
        settings.putAll(Map.of("bootstrap.servers", server, "group.id", name, "auto.offset.reset", "earliest", "fetch.max.wait.ms", 50));
        MEMBERS.add(new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer()));
        return MEMBERS.get(MEMBERS.size() - 1);
    }

    /** Polls until the members share all partitions and have read them, then commits. */
    private static void settle(GroupType type) throws Exception {
        for (boolean settled = false; !settled; ) {
            Set<TopicPartition> owned = new HashSet<>();
            settled = true;
            for (KafkaConsumer<String, String> member : MEMBERS) {
                member.poll(Duration.ofMillis(20));
                settled &= !member.assignment().isEmpty();
                for (TopicPartition partition : member.assignment()) {
                    settled &= owned.add(partition) && member.currentLag(partition).orElse(1) == 0;
                }
            }
            settled &= owned.size() == 4;
            if (settled) {
                var group = admin.describeConsumerGroups(List.of(name)).all().get().get(name);
                settled = group.type() == type && group.groupState() == GroupState.STABLE;
            }
        }
        MEMBERS.forEach(KafkaConsumer::commitSync);
    }
}
