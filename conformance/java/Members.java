// Members of a group with Kafka's Java client, for `churn.py`. Arguments: the name of topic and group, and the protocol.

import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.RangeAssignor;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

public record Members(String name) implements ConsumerRebalanceListener {
    static final Set<String> leaving = ConcurrentHashMap.newKeySet();

    public static void main(String[] args) {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", System.getenv("BOOTSTRAP"), "group.id", args[0],
            "auto.offset.reset", "earliest", "enable.auto.commit", false));
        Class<?> assignor = args[1].equals("eager") ? RangeAssignor.class : CooperativeStickyAssignor.class;
        settings.putAll(args[1].equals("consumer") ? Map.of("group.protocol", "consumer")
            : Map.of("partition.assignment.strategy", assignor.getName(), "session.timeout.ms", 20_000));
        for (var input = new Scanner(System.in); input.hasNext(); ) {
            String verb = input.next(), name = input.next();
            if (verb.equals("join")) new Thread(() -> new Members(name).run(args[0], settings)).start();
            else leaving.add(name);
        }
        System.exit(0);
    }

    void run(String topic, Map<String, Object> settings) {
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic), this);
            while (!leaving.contains(name)) {
                var records = consumer.poll(Duration.ofMillis(500));
                if (records.isEmpty()) continue;
                records.forEach(record -> say("reads " + record.partition() + " " + record.offset() + " " + (record.offset() + 1)));
                try {
                    consumer.commitSync(records.nextOffsets());
                    records.nextOffsets().forEach((at, next) -> say("commits " + at.partition() + " " + next.offset()));
                } catch (KafkaException rejected) {
                    // The coordinator rejects commits during a rebalance.
                }
            }
        }
    }

    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        partitions.forEach(at -> say("owns " + at.partition()));
    }

    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        partitions.forEach(at -> say("drops " + at.partition()));
    }

    /** One write, so that the lines of other processes stay apart. */
    void say(String event) {
        System.out.print(name + " " + event + "\n");
    }
}
