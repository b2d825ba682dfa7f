// Transactions of Apache Kafka's Java clients against the broker at $BOOTSTRAP. Prints one `ok` or `not ok` line per check.

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.TransactionDescription;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.InvalidProducerEpochException;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Transactions {
    interface Body { void run() throws Exception; }

    static final int PARTITIONS = 3;
    static final int RECORDS = 600;
    static final int KILLS = 20;
    static final String SERVERS = System.getenv().getOrDefault("BOOTSTRAP", "127.0.0.1:9092");
    static final long SEED = Long.parseLong(System.getenv().getOrDefault("SEED", Long.toString(System.nanoTime())));
    static final short REPLICAS = Short.parseShort(System.getenv().getOrDefault("NODES", "1"));
    /** Nodes are stopped or killed meanwhile, one after the other. */
    static final boolean RESTARTING = "1".equals(System.getenv("RESTARTING"));
    static Random random = new Random(SEED);
    static boolean failed = false;

    public static void main(String[] args) throws Exception {
        String run = Long.toHexString(SEED) + "-" + ProcessHandle.current().pid();
        String in = "in-" + run, out = "out-" + run;
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", SERVERS))) {
            admin.createTopics(List.of(new NewTopic(in, PARTITIONS, REPLICAS), new NewTopic(out, PARTITIONS, REPLICAS))).all().get();
            check("transactions are read whole or not at all", () -> commitAndAbort(in, run));
            check("a new producer fences the old one", () -> fence(in, run));
            check("a topic is copied exactly once", () -> copy(in, out, run));
            check("transactions are listed and described", () -> describe(admin, run));
            if ("1".equals(System.getenv("LONG"))) check("Kafka's copier is killed " + KILLS + " times", () -> killCopiers(admin, run));
        }
        System.exit(failed ? 1 : 0);
    }

    static void check(String name, Body body) {
        try {
            body.run();
            System.out.println("ok " + name);
        } catch (Throwable error) {
            failed = true;
            System.out.println("not ok " + name + " (seed " + SEED + "): " + error.toString().split("\n")[0]);
            error.printStackTrace();
        }
    }

    /** Readers of committed records see whole transactions and nothing of aborted ones. */
    static void commitAndAbort(String topic, String run) {
        int committed = 0;
        try (KafkaProducer<String, String> producer = producer("w-" + run)) {
            producer.initTransactions();
            while (committed < RECORDS) {
                boolean commit = random.nextInt(3) > 0;
                int count = 1 + random.nextInt(20);
                producer.beginTransaction();
                for (int i = 0; i < count; i++) {
                    String value = commit ? Integer.toString(committed + i) : "aborted";
                    producer.send(new ProducerRecord<>(topic, (committed + i) % PARTITIONS, null, value));
                }
                if (commit) {
                    producer.commitTransaction();
                    committed += count;
                } else {
                    producer.abortTransaction();
                }
            }
        }
        checkCommitted(topic, committed);
    }

    /** The second producer with an id fences the first, whose open transaction is aborted. */
    static void fence(String topic, String run) throws Exception {
        try (KafkaProducer<String, String> old = producer("f-" + run); KafkaProducer<String, String> next = producer("f-" + run)) {
            old.initTransactions();
            old.beginTransaction();
            old.send(new ProducerRecord<>(topic, 0, null, "aborted")).get();
            next.initTransactions();
            try {
                old.send(new ProducerRecord<>(topic, 0, null, "aborted")).get();
                old.commitTransaction();
                throw new AssertionError("the old producer has committed");
            } catch (ExecutionException | KafkaException error) {
                Throwable cause = error instanceof ExecutionException ? error.getCause() : error;
                require(cause instanceof ProducerFencedException || cause instanceof InvalidProducerEpochException, "fenced by " + cause);
            }
            next.beginTransaction();
            next.abortTransaction();
        }
    }

    /** Copies a topic exactly once, although some transactions are aborted and the copier is replaced now and then. */
    static void copy(String in, String out, String run) {
        int expected = count(read(in, "read_committed"));
        long deadline = System.currentTimeMillis() + 180_000;
        while (!isCopied(in, "g-" + run)) {
            require(System.currentTimeMillis() < deadline, "not copied in time");
            try (KafkaConsumer<String, String> consumer = consumer("read_committed", "g-" + run); KafkaProducer<String, String> producer = producer("c-" + run)) {
                producer.initTransactions();
                consumer.subscribe(List.of(in));
                copySome(consumer, producer, out);
            } catch (KafkaException error) {
                // The transaction is aborted. The next copier begins at the committed offsets.
                if (!RESTARTING) throw error;
                System.out.println("  " + error.toString().split("\n")[0]);
            }
        }
        checkCommitted(out, expected);
    }

    /** Kafka's own TransactionalMessageCopier aborts at random, and is killed in each round. */
    static void killCopiers(Admin admin, String run) throws Exception {
        String in = "many-" + run, out = "copied-" + run;
        int count = KILLS * 1000;
        admin.createTopics(List.of(new NewTopic(in, 1, REPLICAS), new NewTopic(out, PARTITIONS, REPLICAS))).all().get();
        try (var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", SERVERS), new StringSerializer(), new StringSerializer())) {
            for (int i = 0; i < count; i++) producer.send(new ProducerRecord<>(in, Integer.toString(i)));
        }
        var command = new ProcessBuilder("java", "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"),
            "org.apache.kafka.tools.TransactionalMessageCopier", "--broker-list", SERVERS, "--input-topic", in, "--input-partition", "0",
            "--output-topic", out, "--consumer-group", out, "--transactional-id", out, "--transaction-size", "10", "--enable-random-aborts")
            .redirectError(ProcessBuilder.Redirect.DISCARD);
        for (int round = 0; ; round++) {
            require(round < 2 * KILLS, "the copier does not finish");
            Process copier = command.start();
            // It prints a line for each transaction.
            copier.inputReader().lines().limit(round < KILLS ? 20 + random.nextInt(100) : Long.MAX_VALUE).forEach(line -> {});
            if (round < KILLS) copier.destroyForcibly();
            if (copier.waitFor() == 0 && round >= KILLS) break;
        }
        checkCommitted(out, count);
    }

    /** Ends after some transactions, or if there are no records. */
    static void copySome(KafkaConsumer<String, String> consumer, KafkaProducer<String, String> producer, String out) {
        long idle = System.currentTimeMillis() + 5000;
        for (int left = 10 + random.nextInt(10); left > 0 && System.currentTimeMillis() < idle; ) {
            ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(200));
            if (records.isEmpty()) continue;
            idle = System.currentTimeMillis() + 5000;
            left--;
            producer.beginTransaction();
            Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
            for (ConsumerRecord<String, String> record : records) {
                producer.send(new ProducerRecord<>(out, record.partition(), null, record.value()));
                offsets.put(new TopicPartition(record.topic(), record.partition()), new OffsetAndMetadata(record.offset() + 1));
            }
            producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
            if (random.nextInt(4) == 0) {
                producer.abortTransaction();
                return;
            }
            producer.commitTransaction();
        }
    }

    /** Whether no committed record follows the group's offsets. */
    static boolean isCopied(String topic, String group) {
        try (KafkaConsumer<String, String> consumer = consumer("read_committed", group)) {
            List<TopicPartition> partitions = new ArrayList<>();
            for (int index = 0; index < PARTITIONS; index++) partitions.add(new TopicPartition(topic, index));
            consumer.assign(partitions);
            Map<TopicPartition, Long> ends = consumer.endOffsets(partitions);
            while (partitions.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition))) {
                if (!consumer.poll(Duration.ofMillis(200)).isEmpty()) return false;
            }
            return true;
        }
    }

    static void describe(Admin admin, String run) throws Exception {
        int listed = 0;
        // The markers of the last transaction may still be on their way.
        long deadline = System.currentTimeMillis() + 30_000;
        while (admin.describeTransactions(List.of("c-" + run)).description("c-" + run).get().state() == TransactionState.PREPARE_COMMIT) {
            require(System.currentTimeMillis() < deadline, "the last commit does not complete");
        }
        for (var listing : admin.listTransactions().all().get()) {
            if (!listing.transactionalId().endsWith(run)) continue;
            listed++;
            require(listing.state() == TransactionState.COMPLETE_COMMIT || listing.state() == TransactionState.COMPLETE_ABORT || listing.state() == TransactionState.EMPTY, listing.toString());
        }
        require(listed == 3, listed + " ids listed");
        TransactionDescription known = admin.describeTransactions(List.of("w-" + run)).description("w-" + run).get();
        require(known.topicPartitions().isEmpty() && known.transactionTimeoutMs() == 60_000, known.toString());
    }

    /** The committed records are 0 to count - 1, each once, in order within its partition. */
    static void checkCommitted(String topic, int count) {
        List<List<String>> partitions = read(topic, "read_committed");
        boolean[] seen = new boolean[count];
        for (List<String> values : partitions) {
            int last = -1;
            for (String value : values) {
                int number = Integer.parseInt(value);
                require(!seen[number], "twice: " + value);
                require(number > last, number + " after " + last);
                seen[number] = true;
                last = number;
            }
        }
        require(count(partitions) == count, count(partitions) + " of " + count);
    }

    static int count(List<List<String>> partitions) {
        return partitions.stream().mapToInt(List::size).sum();
    }

    static List<List<String>> read(String topic, String isolation) {
        List<List<String>> values = new ArrayList<>();
        List<TopicPartition> partitions = new ArrayList<>();
        for (int index = 0; index < PARTITIONS; index++) {
            values.add(new ArrayList<>());
            partitions.add(new TopicPartition(topic, index));
        }
        try (KafkaConsumer<String, String> consumer = consumer(isolation, null)) {
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            Map<TopicPartition, Long> ends = highWatermarks(partitions);
            long deadline = System.currentTimeMillis() + 30_000;
            while (partitions.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition))) {
                require(System.currentTimeMillis() < deadline, "cannot read up to " + ends);
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(200))) {
                    values.get(record.partition()).add(record.value());
                }
            }
        }
        return values;
    }

    /** The coordinator answers a commit before it writes the markers, so the last stable offsets may still lack that transaction. */
    static Map<TopicPartition, Long> highWatermarks(List<TopicPartition> partitions) {
        try (KafkaConsumer<String, String> consumer = consumer("read_uncommitted", null)) {
            return consumer.endOffsets(partitions);
        }
    }

    static KafkaProducer<String, String> producer(String id) {
        Map<String, Object> settings = Map.of("bootstrap.servers", SERVERS, "transactional.id", id, "linger.ms", 1, "max.block.ms", 30_000);
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    static KafkaConsumer<String, String> consumer(String isolation, String group) {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", SERVERS, "isolation.level", isolation, "auto.offset.reset", "earliest", "enable.auto.commit", false, "max.poll.records", 40));
        if (group != null) settings.put("group.id", group);
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    static void require(boolean fact, String otherwise) {
        if (!fact) throw new AssertionError(otherwise);
    }
}
