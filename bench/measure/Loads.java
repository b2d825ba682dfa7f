// Loads with Apache Kafka's Java clients. One JVM serves a whole run, so that it compiles the clients only once.
//
// Each line of standard input is a load: NAME BOOTSTRAP TOPIC PARTITIONS NUMBER SECONDS. The program prints "begin" when the
// measurement begins, the figures as JSON when it ends, and "done" when the clients are closed. Any error ends the program.
//
//   fixed      sends NUMBER records a second to a consumer
//   keys       writes each of NUMBER keys twice, and ends the segment
//
// With the arguments BOOTSTRAP TOPIC PARTITION it sends 100 records a second instead, and prints a line for each acknowledgement.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

public class Loads {
    /** The settings of the OpenMessaging Benchmark's driver for Kafka. */
    static final Map<String, Object> PRODUCER = Map.of("acks", "all", "linger.ms", 1, "batch.size", 1_048_576),
        CONSUMER = Map.of("auto.offset.reset", "earliest", "enable.auto.commit", false, "max.partition.fetch.bytes", 10_485_760);
    static final int RECORD_BYTES = 1024, KEYED_BYTES = 480;
    /** Both values of a key lie within so many records, in a scattered order. */
    static final int SPREAD = 20_000;
    static final long SECOND = 1_000_000_000L, PAUSE = 250_000;
    /** A load runs for this share of its time before it counts. */
    static final double LEAD_IN = 0.3;

    final String servers, topic;
    final int partitions;
    final KafkaProducer<byte[], byte[]> producer;
    final byte[] value = new byte[RECORD_BYTES];
    final AtomicLong received = new AtomicLong();
    final CountDownLatch isAssigned = new CountDownLatch(1);
    final Latencies acknowledgements = new Latencies(), receipts = new Latencies();
    /** Records count if they were due at this time or later. */
    volatile long begin = Long.MAX_VALUE;
    volatile boolean isOver;
    long sent;

    Loads(String servers, String topic, int partitions) {
        this.servers = servers;
        this.topic = topic;
        this.partitions = partitions;
        producer = new KafkaProducer<>(settings(servers, PRODUCER), new ByteArraySerializer(), new ByteArraySerializer());
        new Random(1).nextBytes(value);
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        if (arguments.length > 0) tick(arguments[0], arguments[1], Integer.parseInt(arguments[2]));
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; System.out.println("done")) {
            String[] words = line.split(" ");
            var load = new Loads(words[1], words[2], Integer.parseInt(words[3]));
            if (words[0].equals("keys")) load.keys(Long.parseLong(words[4]));
            else load.fixed(Long.parseLong(words[4]), Double.parseDouble(words[5]));
            load.producer.close();
        }
    }

    static void fail(Throwable error) {
        System.out.println(error);
        Runtime.getRuntime().halt(1);
    }

    static Map<String, Object> settings(String servers, Map<String, Object> more) {
        var settings = new HashMap<>(more);
        settings.put("bootstrap.servers", servers);
        return settings;
    }

    static void tick(String servers, String topic, int partition) throws InterruptedException {
        var producer = new KafkaProducer<>(settings(servers, Map.of()), new ByteArraySerializer(), new ByteArraySerializer());
        while (true) {
            producer.send(new ProducerRecord<>(topic, partition, null, new byte[RECORD_BYTES]), (done, error) -> {
                if (error == null) System.out.println();
            });
            Thread.sleep(10);
        }
    }

    void keys(long count) throws Exception {
        System.out.println("begin");
        // Older than segment.ms, so that the last record begins a new segment.
        long old = System.currentTimeMillis() - Duration.ofDays(8).toMillis();
        byte[] small = new byte[KEYED_BYTES];
        for (long i = 0; i < 2 * count; i++) {
            long key = (i - i % SPREAD + i * 7919 % SPREAD) / 2;
            producer.send(new ProducerRecord<>(topic, 0, old, ("key-" + key).getBytes(), small));
        }
        producer.flush();
        producer.send(new ProducerRecord<>(topic, 0, "last".getBytes(), small)).get();
        System.out.println("{}");
    }

    void fixed(long rate, double seconds) throws InterruptedException {
        var consumer = new Thread(this::consume);
        consumer.start();
        isAssigned.await();
        send(System.nanoTime());
        producer.flush();
        sendEvenly(rate, after(seconds * LEAD_IN));
        System.out.println("begin");
        long before = received.get();
        begin = System.nanoTime();
        sendEvenly(rate, after(seconds));
        double took = (System.nanoTime() - begin) / (double) SECOND, bytes = (received.get() - before) * (double) RECORD_BYTES;
        long onTheirWay = sent - received.get();
        producer.flush();
        while (received.get() < sent) LockSupport.parkNanos(PAUSE);
        System.out.printf(Locale.ROOT,
            "{\"mb_per_s\": %f, \"bytes\": %f, \"ack_p50_ms\": %f, \"ack_p99_ms\": %f, \"p50_ms\": %f, \"p99_ms\": %f}%n",
            bytes / 1e6 / took, bytes + onTheirWay * RECORD_BYTES, acknowledgements.percentile(0.5), acknowledgements.percentile(0.99),
            receipts.percentile(0.5), receipts.percentile(0.99));
        isOver = true;
        consumer.join();
    }

    static BooleanSupplier after(double seconds) {
        long end = System.nanoTime() + (long) (seconds * SECOND);
        return () -> System.nanoTime() > end;
    }

    /** A record that is late keeps the time at which it was due, so a stall counts for all records behind it. */
    void sendEvenly(long rate, BooleanSupplier isDone) {
        long first = System.nanoTime();
        for (long i = 0; !isDone.getAsBoolean(); i++) {
            long due = first + i * SECOND / rate;
            while (System.nanoTime() < due) LockSupport.parkNanos(PAUSE);
            send(due);
        }
    }

    void send(long due) {
        // The producer copies the value before it returns.
        ByteBuffer.wrap(value).putLong(due);
        producer.send(new ProducerRecord<>(topic, value), (at, error) -> {
            if (error != null) fail(error);
            if (due >= begin) acknowledgements.count(System.nanoTime() - due);
        });
        sent++;
    }

    void consume() {
        var settings = settings(servers, CONSUMER);
        settings.put("group.id", topic);
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            var all = IntStream.range(0, partitions).mapToObj(index -> new TopicPartition(topic, index)).toList();
            consumer.assign(all);
            all.forEach(consumer::position);
            isAssigned.countDown();
            var isCommitting = new AtomicBoolean();
            while (!isOver) {
                var records = consumer.poll(Duration.ofMillis(100));
                long now = System.nanoTime(), from = begin;
                for (var record : records) {
                    long due = ByteBuffer.wrap(record.value()).getLong();
                    if (due >= from) receipts.count(now - due);
                }
                received.addAndGet(records.count());
                if (!records.isEmpty() && !isCommitting.getAndSet(true)) consumer.commitAsync((offsets, error) -> isCommitting.set(false));
            }
        }
    }

    /** Counts latencies in buckets that are one percent wide. One thread writes, and another reads after the last record. */
    static class Latencies {
        final long[] buckets = new long[3000];
        long all;

        void count(long nanos) {
            buckets[(int) (100 * Math.log(Math.max(nanos, 1)))]++;
            all++;
        }

        double percentile(double share) {
            int at = 0;
            for (long seen = buckets[0]; seen < all * share; ) seen += buckets[++at];
            return Math.exp((at + 0.5) / 100) / 1e6;
        }
    }
}
