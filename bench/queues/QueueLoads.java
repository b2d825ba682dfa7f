import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;

/**
 * The loads of `goals.py`, with Kafka's Java clients. It reads `MEASURE BOOTSTRAP SIZE PID...` and answers each line with
 * one number. Each measure has a topic of one partition, and a group with the same name.
 */
public class QueueLoads {
    static final int VALUE_BYTES = 100;
    static final long LIMIT_NANOS = TimeUnit.SECONDS.toNanos(90);
    /** The time after which the measure of accepts ends with the records that it has. */
    static final long ACCEPTS_NANOS = TimeUnit.SECONDS.toNanos(20);

    final String bootstrap, name = "queue-" + System.nanoTime();
    final List<String> pids;
    final List<Thread> workers = new ArrayList<>();
    final AtomicLong accepted = new AtomicLong();
    final Admin admin;
    final Producer<byte[], byte[]> producer;
    volatile boolean isOver;

    QueueLoads(String bootstrap, List<String> pids) {
        this.bootstrap = bootstrap;
        this.pids = pids;
        admin = Admin.create(Map.of("bootstrap.servers", bootstrap));
        producer = new KafkaProducer<>(Map.of("bootstrap.servers", bootstrap, "linger.ms", 0), new ByteArraySerializer(), new ByteArraySerializer());
    }

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            List<String> words = List.of(line.split(" "));
            QueueLoads loads = new QueueLoads(words.get(1), words.subList(3, words.size()));
            int size = Integer.parseInt(words.get(2));
            double result = switch (words.get(0)) {
                case "accepts" -> loads.accepts(size);
                case "latency" -> loads.latency(size);
                case "first" -> loads.first();
                default -> loads.lateness(size);
            };
            loads.close();
            System.out.println(result);
        }
    }

    /** Confirmed accepts per second of the brokers' processor time. The first third warms up the JVMs. */
    double accepts(int records) throws Exception {
        create(Map.of());
        for (int i = 0; i < records; i++) producer.send(new ProducerRecord<>(name, new byte[VALUE_BYTES]));
        producer.flush();
        // A start offset gives the group its state, so that Kafka too assigns the partition to all workers at once.
        admin.alterShareGroupOffsets(name, Map.of(new TopicPartition(name, 0), 0L)).all().get();
        start(16, record -> {});
        await(() -> accepted.get() > 0);
        long begin = System.nanoTime();
        await(() -> accepted.get() >= records / 3 || System.nanoTime() - begin > ACCEPTS_NANOS / 2);
        double seconds = cpuSeconds();
        long before = accepted.get();
        await(() -> accepted.get() >= records || System.nanoTime() - begin > ACCEPTS_NANOS);
        return (accepted.get() - before) / (cpuSeconds() - seconds);
    }

    /** The 99th percentile in milliseconds from `send` to a worker, at 1,000 records a second. The first half warms up. */
    double latency(int records) throws Exception {
        create(Map.of());
        Map<Long, Double> times = new ConcurrentHashMap<>();
        start(4, record -> {
            ByteBuffer value = ByteBuffer.wrap(record.value());
            long sent = value.getLong(), number = value.getLong();
            if (number > records / 2) times.putIfAbsent(number, (System.nanoTime() - sent) / 1e6);
        });
        awaitWorkers();
        long begin = System.nanoTime();
        for (long number = 1; number <= records; number++) {
            LockSupport.parkNanos(begin + number * 1_000_000 - System.nanoTime());
            producer.send(new ProducerRecord<>(name, ByteBuffer.allocate(VALUE_BYTES).putLong(System.nanoTime()).putLong(number).array()));
        }
        await(() -> times.size() == records - records / 2);
        return p99(times.values());
    }

    /** Milliseconds from the start of a new group's worker to its first record. */
    double first() throws Exception {
        create(Map.of());
        producer.send(new ProducerRecord<>(name, new byte[VALUE_BYTES])).get();
        CompletableFuture<Long> got = new CompletableFuture<>();
        long begin = System.nanoTime();
        start(1, record -> got.complete(System.nanoTime()));
        return (got.get(LIMIT_NANOS, TimeUnit.NANOSECONDS) - begin) / 1e6;
    }

    /** The 99th percentile in milliseconds of how late 1,000 delayed records come, while others wait for an hour. */
    double lateness(int waiting) throws Exception {
        create(Map.of("ottla.share.delay.header", "deliver-at"));
        Map<Long, Double> times = new ConcurrentHashMap<>();
        start(4, record -> {
            long due = ByteBuffer.wrap(record.value()).getLong(), late = System.currentTimeMillis() - due;
            if (late < 0) throw new IllegalStateException("a record came " + -late + " ms early");
            if (due > 0) times.putIfAbsent(record.offset(), (double) late);
        });
        for (int i = 0; i < waiting; i++) sendFor(System.currentTimeMillis() + 3_600_000 + i);
        awaitWorkers();
        long begin = System.currentTimeMillis() + 1000;
        List<Integer> turns = new ArrayList<>(java.util.stream.IntStream.range(0, 1000).boxed().toList());
        Collections.shuffle(turns, new Random(1));
        for (int turn : turns) sendFor(begin + 3L * turn);
        await(() -> times.size() == turns.size());
        return p99(times.values());
    }

    void sendFor(long dueMs) {
        var record = new ProducerRecord<byte[], byte[]>(name, ByteBuffer.allocate(VALUE_BYTES).putLong(dueMs).array());
        record.headers().add("deliver-at", Long.toString(dueMs).getBytes());
        producer.send(record);
    }

    void create(Map<String, String> more) throws Exception {
        admin.createTopics(List.of(new NewTopic(name, Optional.of(1), Optional.empty()))).all().get();
        Map<String, String> keys = new HashMap<>(more);
        keys.put("share.auto.offset.reset", "earliest");
        List<AlterConfigOp> changes = new ArrayList<>();
        keys.forEach((key, value) -> changes.add(new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET)));
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, name), changes)).all().get();
    }

    /** Starts workers with the client's defaults: each poll accepts the records of the one before. */
    void start(int count, Consumer<ConsumerRecord<byte[], byte[]>> work) {
        for (int i = 0; i < count; i++) {
            Thread thread = new Thread(() -> {
                Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "group.id", name);
                try (var consumer = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
                    consumer.setAcknowledgementCommitCallback((offsets, error) -> {
                        if (error == null) offsets.values().forEach(some -> accepted.addAndGet(some.size()));
                    });
                    consumer.subscribe(List.of(name));
                    while (!isOver) consumer.poll(Duration.ofMillis(500)).forEach(work);
                }
            });
            workers.add(thread);
            thread.start();
        }
    }

    /** Waits until a record has been accepted, and each worker has the partition. */
    void awaitWorkers() throws Exception {
        producer.send(new ProducerRecord<>(name, new byte[VALUE_BYTES])).get();
        await(() -> accepted.get() > 0);
        await(() -> {
            LockSupport.parkNanos(100_000_000);
            var members = admin.describeShareGroups(List.of(name)).all().toCompletionStage().toCompletableFuture().join().get(name).members();
            return members.stream().filter(member -> !member.assignment().topicPartitions().isEmpty()).count() == workers.size();
        });
    }

    void close() throws Exception {
        isOver = true;
        for (Thread worker : workers) worker.join();
        producer.close();
        admin.close();
    }

    double cpuSeconds() throws Exception {
        long nanos = 0;
        for (String pid : pids) nanos += ProcessHandle.of(Long.parseLong(pid)).get().info().totalCpuDuration().get().toNanos();
        return nanos / 1e9;
    }

    static void await(BooleanSupplier isReached) {
        for (long begin = System.nanoTime(); !isReached.getAsBoolean(); LockSupport.parkNanos(5_000_000)) {
            if (System.nanoTime() - begin > LIMIT_NANOS) throw new IllegalStateException("the workers make no progress");
        }
    }

    static double p99(Collection<Double> times) {
        return times.stream().sorted().toList().get(times.size() * 99 / 100);
    }
}
