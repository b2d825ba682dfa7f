// Measures the time from sending a record to receiving it, with Apache Kafka's own producer and consumer in one process.
//
// First it finds the highest rate that both clients sustain together. Then it sends a share of that rate, evenly, and
// measures each record from the time at which it should have been sent. So a stall counts for all records behind it.
// Both measurements wait until the JVM has compiled the clients: its compiler takes a processor for itself.
//
// usage: java -cp 'LIBS/*' JavaLatency.java bootstrap=HOST:PORT [topic=T] [partitions=16] [bytes=100] [seconds=10]
//        [share=0.7] [rate=RECORDS_PER_SECOND] [busy=COUNT] [consumer.NAME=VALUE]... [producer.NAME=VALUE]...
// `rate` replaces the search for the highest rate. `busy` sends all records to so many of the partitions; the consumer reads
// the idle ones too. Prints one line of JSON. The topic must not exist.

import java.lang.management.ManagementFactory;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

public class JavaLatency {
    /** Records on their way while the highest rate is searched. More would only wait in the producer. */
    static final int IN_FLIGHT = 100_000;
    /** Latencies are counted in buckets of this many nanoseconds. */
    static final int BUCKET_NS = 50_000;
    static final long SECOND = 1_000_000_000L;
    static final long LOST_AFTER = 30 * SECOND;
    /** The clients are warm after two seconds with so little work for the compiler, or after so many seconds. */
    static final int COMPILING_MS = 30, WARM_UP_S = 30;

    final Map<String, String> words;
    final String topic;
    final int partitions, bytes, busy;
    final AtomicLong received = new AtomicLong();
    final AtomicBoolean ended = new AtomicBoolean();
    final AtomicInteger failures = new AtomicInteger();
    /** Latencies are counted all the time, because a branch that is taken for the first time makes the JVM compile again. */
    volatile Latencies acknowledgements = new Latencies(), receipts = new Latencies();
    long sent = 0;
    volatile double fetches = 0;

    JavaLatency(Map<String, String> words) {
        this.words = words;
        topic = words.getOrDefault("topic", "java-latency-" + ProcessHandle.current().pid());
        partitions = Integer.parseInt(words.getOrDefault("partitions", "16"));
        busy = Integer.parseInt(words.getOrDefault("busy", "0"));
        bytes = Math.max(8, Integer.parseInt(words.getOrDefault("bytes", "100")));
    }

    public static void main(String[] arguments) throws Exception {
        Map<String, String> words = new HashMap<>();
        for (String word : arguments) {
            int at = word.indexOf('=');
            if (at < 0) throw new IllegalArgumentException(word + ": expected NAME=VALUE");
            words.put(word.substring(0, at), word.substring(at + 1));
        }
        new JavaLatency(words).run();
    }

    Map<String, Object> settings(String prefix) {
        Map<String, Object> found = new HashMap<>();
        found.put("bootstrap.servers", words.get("bootstrap"));
        words.forEach((name, value) -> {
            if (name.startsWith(prefix)) found.put(name.substring(prefix.length()), value);
        });
        return found;
    }

    void run() throws Exception {
        double seconds = Double.parseDouble(words.getOrDefault("seconds", "10"));
        try (var admin = Admin.create(settings("admin."))) {
            admin.createTopics(List.of(new NewTopic(topic, partitions, (short) -1))).all().get();
        }
        var consumer = new Thread(this::consume, "consumer");
        consumer.start();
        double highest = 0, rate;
        try (var producer = new KafkaProducer<>(settings("producer."), new ByteArraySerializer(), new ByteArraySerializer())) {
            if (words.containsKey("rate")) {
                rate = Double.parseDouble(words.get("rate"));
            } else {
                warmUp(() -> flood(producer, 1));
                long before = received.get(), begin = System.nanoTime();
                flood(producer, seconds / 2);
                highest = (received.get() - before) * (double) SECOND / (System.nanoTime() - begin);
                rate = highest * Double.parseDouble(words.getOrDefault("share", "0.7"));
            }
            Latencies acknowledged = new Latencies(), receipt = new Latencies();
            warmUp(() -> {
                drain();
                send(producer, rate, 1);
            });
            drain();
            acknowledgements = acknowledged;
            receipts = receipt;
            double fetchesBefore = fetches;
            long begin = System.nanoTime();
            send(producer, rate, seconds);
            double took = (System.nanoTime() - begin) / (double) SECOND, fetched = fetches - fetchesBefore;
            drain();
            ended.set(true);
            consumer.join();
            print(highest, rate, fetched / took);
        } finally {
            ended.set(true);
        }
    }

    /** Repeats a second of work until the JVM hardly compiles. */
    static void warmUp(Runnable second) {
        var compiler = ManagementFactory.getCompilationMXBean();
        for (int round = 0, calm = 0; round < WARM_UP_S && calm < 2; round++) {
            long before = compiler.getTotalCompilationTime();
            second.run();
            calm = compiler.getTotalCompilationTime() - before <= COMPILING_MS ? calm + 1 : 0;
        }
    }

    /** Sends as fast as the consumer receives. */
    void flood(KafkaProducer<byte[], byte[]> producer, double seconds) {
        long end = System.nanoTime() + (long) (seconds * SECOND);
        for (long now = System.nanoTime(); now < end; now = System.nanoTime()) {
            if (sent - received.get() < IN_FLIGHT) send(producer, now);
            else LockSupport.parkNanos(100_000);
        }
    }

    /** Sends evenly. Records that are late keep the time at which they should have been sent. */
    void send(KafkaProducer<byte[], byte[]> producer, double rate, double seconds) {
        long begin = System.nanoTime(), count = (long) (rate * seconds);
        for (long i = 0; i < count; i++) {
            long due = begin + (long) (i * SECOND / rate);
            while (System.nanoTime() < due) LockSupport.parkNanos(100_000);
            send(producer, due);
        }
    }

    void send(KafkaProducer<byte[], byte[]> producer, long time) {
        byte[] value = ByteBuffer.allocate(bytes).putLong(time).array();
        // Without a partition, the producer spreads the records as it does for most applications.
        Integer partition = busy > 0 ? Integer.valueOf((int) (sent % busy)) : null;
        Latencies latencies = acknowledgements;
        producer.send(new ProducerRecord<>(topic, partition, null, value), (at, error) -> {
            if (error != null && failures.getAndIncrement() == 0) System.err.println("not sent: " + error);
            latencies.count(System.nanoTime() - time);
        });
        sent++;
    }

    /** Waits until all records have arrived. */
    void drain() {
        long end = System.nanoTime() + LOST_AFTER;
        while (received.get() < sent) {
            if (failures.get() > 0 || System.nanoTime() > end)
                throw new IllegalStateException(sent + " records were sent, but " + received.get() + " received");
            LockSupport.parkNanos(1_000_000);
        }
    }

    void consume() {
        Map<String, Object> settings = settings("consumer.");
        settings.putIfAbsent("enable.auto.commit", "false");
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            var all = IntStream.range(0, partitions).mapToObj(i -> new TopicPartition(topic, i)).toList();
            consumer.assign(all);
            consumer.seekToBeginning(all);
            var total = consumer.metrics().values().stream().filter(metric -> metric.metricName().name().equals("fetch-total")).findFirst();
            while (!ended.get()) {
                var records = consumer.poll(Duration.ofMillis(100));
                long now = System.nanoTime();
                Latencies latencies = receipts;
                for (var record : records) latencies.count(now - ByteBuffer.wrap(record.value()).getLong());
                received.addAndGet(records.count());
                if (total.isPresent()) fetches = (double) total.get().metricValue();
            }
        }
    }

    void print(double highest, double rate, double fetchesPerSecond) {
        System.out.printf(Locale.ROOT,
            "{\"highest_records_per_s\": %.0f, \"records_per_s\": %.0f, \"p50_ms\": %.2f, \"p99_ms\": %.2f, \"p999_ms\": %.2f, "
                + "\"max_ms\": %.2f, \"acknowledged_p50_ms\": %.2f, \"acknowledged_p99_ms\": %.2f, \"fetches_per_s\": %.0f}%n",
            highest, rate, receipts.percentile(0.5), receipts.percentile(0.99), receipts.percentile(0.999), receipts.max / 1e6,
            acknowledgements.percentile(0.5), acknowledgements.percentile(0.99), fetchesPerSecond);
    }

    /** Counts latencies. One thread writes, and another reads after it has ended. */
    static class Latencies {
        final long[] buckets = new long[(int) (LOST_AFTER / BUCKET_NS)];
        long max = 0;

        void count(long latency) {
            max = Math.max(max, latency);
            buckets[(int) Math.min(Math.max(latency, 0) / BUCKET_NS, buckets.length - 1)]++;
        }

        double percentile(double share) {
            long all = 0, seen = 0;
            for (long bucket : buckets) all += bucket;
            for (int i = 0; i < buckets.length; i++) {
                seen += buckets[i];
                if (seen >= all * share) return (i + 1) * (BUCKET_NS / 1e6);
            }
            return Double.NaN;
        }
    }
}
