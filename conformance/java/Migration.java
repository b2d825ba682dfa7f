// For `cargo xtask migration`. Arguments: brokers, replicas. It produces all the time. For each line of input it compares
// the cluster with all that it has written, changes everything once more, compares again, and prints one line.
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.*;

public class Migration {
    static final Duration LIMIT = Duration.ofSeconds(90);
    static final TopicPartition TRIMMED = new TopicPartition("trimmed", 0);
    static final ConfigResource CONFIGURED = new ConfigResource(ConfigResource.Type.TOPIC, "trimmed");
    static final long FIRST_TIMESTAMP = System.currentTimeMillis() - 600_000;

    static String brokers;
    static short replicas;
    static Admin admin;
    static Producer<String, String> plain, transactional;
    static int rounds;
    static final Queue<String> acknowledged = new ConcurrentLinkedQueue<>();
    static volatile Exception loadError;
    static final List<String> committed = new ArrayList<>(), trimmed = new ArrayList<>();
    static final Map<String, String> latest = new TreeMap<>();
    static final Set<AclBinding> acls = new HashSet<>();

    public static void main(String[] arguments) {
        brokers = arguments[0];
        replicas = Short.parseShort(arguments[1]);
        try {
            begin();
            var input = new BufferedReader(new InputStreamReader(System.in));
            while (input.readLine() != null) {
                if (rounds > 0) compare();
                change();
                compare();
                System.out.println("ok, " + acknowledged.size() + " records of the load");
            }
        } catch (Throwable error) {
            error.printStackTrace();
            System.out.println(error);
        }
        System.exit(0);
    }

    static void begin() throws Exception {
        admin = Admin.create(config(Map.of()));
        create("load", 3, Map.of("segment.ms", "3000"));
        create("paid", 1, Map.of("segment.ms", "1000"));
        create("trimmed", 1, Map.of("segment.ms", "25"));
        create("latest", 1, Map.of("segment.ms", "25", "cleanup.policy", "compact", "min.cleanable.dirty.ratio", "0"));
        create("empty", 1, Map.of());
        create("again", 1, Map.of());
        plain = producer(Map.of("linger.ms", 0));
        transactional = producer(Map.of("transactional.id", "payer", "transaction.timeout.ms", 600_000));
        transactional.initTransactions();
        new Thread(Migration::load).start();
    }

    static void load() {
        try (var producer = producer(Map.of("compression.type", "lz4", "delivery.timeout.ms", 600_000))) {
            for (int number = 0; ; number++) {
                var value = Integer.toString(number);
                producer.send(new ProducerRecord<>("load", number % 3, null, value), (where, error) -> {
                    if (error != null) loadError = error;
                    else acknowledged.add(where.partition() + " " + where.offset() + " " + value);
                });
                Thread.sleep(20);
            }
        } catch (Exception error) {
            loadError = error;
        }
    }

    static void change() throws Exception {
        for (int number = rounds * 60; number < rounds * 60 + 60; number++) {
            String key = "key " + number % 7, value = String.format("%0200d", number);
            plain.send(new ProducerRecord<>("trimmed", 0, FIRST_TIMESTAMP + number, null, value));
            plain.send(new ProducerRecord<>("latest", 0, FIRST_TIMESTAMP + number, key, value)).get();
            trimmed.add(value);
            latest.put(key, value);
        }
        plain.flush();
        transact();
        rounds++;
        admin.deleteRecords(Map.of(TRIMMED, RecordsToDelete.beforeOffset(rounds * 30))).all().get();
        try (var member = consumer(Map.of("group.id", "group-" + rounds))) {
            member.subscribe(List.of("trimmed"));
            expect("the group's assignment", true, () -> !member.poll(Duration.ofMillis(200)).isEmpty());
            member.commitSync(Map.of(TRIMMED, new OffsetAndMetadata(40 + rounds)));
        }
        var set = new AlterConfigOp(new ConfigEntry("retention.bytes", "100000" + rounds), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(CONFIGURED, List.of(set))).all().get();
        acls.add(new AclBinding(new ResourcePattern(ResourceType.TOPIC, "paid", PatternType.LITERAL),
            new AccessControlEntry("User:reader-" + rounds, "*", AclOperation.READ, AclPermissionType.ALLOW)));
        admin.createAcls(acls).all().get();
        // The newest metadata snapshot may then know this name by an older id.
        admin.deleteTopics(List.of("again")).all().get();
        create("again", 1, Map.of());
        expect("the new topic", List.of(), () -> values("again"));
        try (var producer = producer(Map.of())) {
            producer.send(new ProducerRecord<>("again", "round " + rounds)).get();
        }
    }

    // Ends the transaction that was open while a node was replaced, adds one of each outcome, and leaves one open.
    static void transact() throws Exception {
        if (rounds > 0) end("open " + (rounds - 1), rounds % 2 == 1);
        end(open("aborted " + rounds), false);
        end(open("committed " + rounds), true);
        open("open " + rounds);
    }

    static String open(String value) throws Exception {
        transactional.beginTransaction();
        transactional.send(new ProducerRecord<>("paid", value)).get();
        return value;
    }

    static void end(String value, boolean commits) {
        if (commits) transactional.commitTransaction();
        else transactional.abortTransaction();
        if (commits) committed.add(value);
    }

    static void compare() throws Exception {
        if (loadError != null) throw loadError;
        var known = List.copyOf(acknowledged);
        expect("lost or repeated records of the load", Set.of(), () -> {
            Set<String> wrong = new HashSet<>(known), seen = new HashSet<>();
            for (var record : read("load")) {
                wrong.remove(record.partition() + " " + record.offset() + " " + record.value());
                if (!seen.add(record.value())) wrong.add("twice: " + record.value());
            }
            return wrong;
        });
        expect("committed transactions", committed, () -> values("paid"));
        expect("records from the log start", trimmed.subList(rounds * 30, rounds * 60), () -> values("trimmed"));
        expect("the empty topic", List.of(), () -> values("empty"));
        expect("the topic that was created again", List.of("round " + rounds), () -> values("again"));
        expect("last values", latest, () -> {
            var found = new TreeMap<String, String>();
            read("latest").forEach(record -> found.put(record.key(), record.value()));
            return found;
        });
        for (long offset : new long[] {rounds * 45, rounds * 60 - 1}) {
            var asked = Map.of(TRIMMED, OffsetSpec.forTimestamp(FIRST_TIMESTAMP + offset));
            expect("the offset of a time", offset, () -> admin.listOffsets(asked).all().get().get(TRIMMED).offset());
        }
        for (int round = 1; round <= rounds; round++) {
            var group = "group-" + round;
            expect(group, 40L + round,
                () -> admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get().get(TRIMMED).offset());
        }
        expect("retention.bytes", "100000" + rounds,
            () -> admin.describeConfigs(List.of(CONFIGURED)).all().get().get(CONFIGURED).get("retention.bytes").value());
        expect("ACLs", acls, () -> new HashSet<>(admin.describeAcls(AclBindingFilter.ANY).values().get()));
    }

    // Waits for a value: brokers learn of metadata, and partitions of markers, a little after the answer to the client.
    static void expect(String what, Object expected, Callable<Object> look) throws Exception {
        long end = System.nanoTime() + LIMIT.toNanos();
        for (var found = look.call(); !expected.equals(found); found = look.call()) {
            if (System.nanoTime() > end) throw new AssertionError(what + ": expected " + expected + ", found " + found);
            Thread.sleep(100);
        }
    }

    static List<String> values(String topic) throws Exception {
        return read(topic).stream().map(ConsumerRecord::value).toList();
    }

    static List<ConsumerRecord<String, String>> read(String topic) throws Exception {
        var found = new ArrayList<ConsumerRecord<String, String>>();
        try (var consumer = consumer(Map.of())) {
            var partitions = new ArrayList<TopicPartition>();
            for (int index = 0; index < (topic.equals("load") ? 3 : 1); index++) partitions.add(new TopicPartition(topic, index));
            consumer.assign(partitions);
            var ends = consumer.endOffsets(partitions);
            expect("the end of " + topic, true, () -> {
                consumer.poll(Duration.ofMillis(50)).forEach(found::add);
                return partitions.stream().allMatch(one -> consumer.position(one) >= ends.get(one));
            });
        }
        return found;
    }

    static void create(String topic, int partitions, Map<String, String> settings) throws Exception {
        admin.createTopics(List.of(new NewTopic(topic, partitions, replicas).configs(settings))).all().get();
    }

    static Map<String, Object> config(Map<String, Object> more) {
        var config = new HashMap<>(more);
        config.put("bootstrap.servers", brokers);
        return config;
    }

    static Producer<String, String> producer(Map<String, Object> more) {
        return new KafkaProducer<>(config(more), new StringSerializer(), new StringSerializer());
    }

    static Consumer<String, String> consumer(Map<String, Object> more) {
        var config = config(more);
        config.putAll(Map.of("isolation.level", "read_committed", "auto.offset.reset", "earliest",
            "enable.auto.commit", false, "fetch.max.wait.ms", 20, "max.poll.records", 100_000));
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }
}
