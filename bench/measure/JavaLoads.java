// Loads for `exactly_once.py`, with Apache Kafka's Java clients. Arguments: LOAD BOOTSTRAP TOPIC.
//
// transact and copy run until standard input ends. For each line of it they print the figures since the line before, as JSON.
// keys NUMBER writes each of so many keys twice, and ends the segment.
// tick PARTITION sends 100 records a second with the defaults, and prints a line for each acknowledgement.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

public class JavaLoads {
    static final int PARTITIONS = 6;
    static final int RECORDS = 100;
    /** Both values of a key lie within so many records, in a scattered order. */
    static final int SPREAD = 20_000;
    static final List<Long> commitNanos = new ArrayList<>();
    static long records = 0;

    public static void main(String[] args) throws Exception {
        String load = args[0], servers = args[1], topic = args[2];
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        if (load.equals("keys")) {
            keys(servers, topic, Integer.parseInt(args[3]));
            return;
        }
        if (load.equals("tick")) tick(servers, topic, Integer.parseInt(args[3]));
        for (int index = 0; index < PARTITIONS; index++) {
            var partition = new TopicPartition(topic, index);
            var producer = producer(servers, Map.of("transactional.id", partition.toString()));
            producer.initTransactions();
            new Thread(load.equals("copy") ? () -> copy(servers, producer, partition) : () -> transact(producer, partition)).start();
        }
        var input = new BufferedReader(new InputStreamReader(System.in));
        while (input.readLine() != null) report();
        System.exit(0);
    }

    static void tick(String servers, String topic, int partition) throws InterruptedException {
        var bytes = new ByteArraySerializer();
        var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", servers), bytes, bytes);
        while (true) {
            producer.send(new ProducerRecord<>(topic, partition, null, new byte[100]), (done, error) -> {
                if (error == null) System.out.println();
            });
            Thread.sleep(10);
        }
    }

    /** Each transaction writes to two partitions. */
    static void transact(KafkaProducer<byte[], byte[]> producer, TopicPartition first) {
        while (true) {
            producer.beginTransaction();
            for (int i = 0; i < RECORDS; i++) {
                producer.send(new ProducerRecord<>(first.topic(), (first.partition() + i % 2) % PARTITIONS, null, new byte[100]));
            }
            commit(producer, RECORDS);
        }
    }

    /** Appends the copies to the partition that they come from, so that the input never ends. */
    static void copy(String servers, KafkaProducer<byte[], byte[]> producer, TopicPartition partition) {
        Map<String, Object> settings = Map.of("bootstrap.servers", servers, "group.id", partition.topic(), "enable.auto.commit", false,
            "isolation.level", "read_committed", "auto.offset.reset", "earliest", "max.poll.records", RECORDS);
        var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.assign(List.of(partition));
        producer.beginTransaction();
        for (int i = 0; i < 200 * RECORDS; i++) producer.send(new ProducerRecord<>(partition.topic(), partition.partition(), null, new byte[100]));
        producer.commitTransaction();
        while (true) {
            var read = consumer.poll(Duration.ofSeconds(1));
            if (read.isEmpty()) continue;
            producer.beginTransaction();
            read.forEach(record -> producer.send(new ProducerRecord<>(record.topic(), record.partition(), null, record.value())));
            producer.sendOffsetsToTransaction(read.nextOffsets(), consumer.groupMetadata());
            commit(producer, read.count());
        }
    }

    static void commit(KafkaProducer<byte[], byte[]> producer, int count) {
        long begin = System.nanoTime();
        producer.commitTransaction();
        long nanos = System.nanoTime() - begin;
        synchronized (JavaLoads.class) {
            commitNanos.add(nanos);
            records += count;
        }
    }

    static synchronized void report() {
        commitNanos.sort(null);
        int count = commitNanos.size();
        double p99 = count == 0 ? 0 : commitNanos.get(count * 99 / 100) / 1e6;
        System.out.printf(Locale.ROOT, "{\"transactions\": %d, \"records\": %d, \"p99_ms\": %f}%n", count, records, p99);
        commitNanos.clear();
        records = 0;
    }

    static void keys(String servers, String topic, int count) throws Exception {
        try (var producer = producer(servers, Map.of("batch.size", 65_536, "linger.ms", 20))) {
            // Older than segment.ms, so that the last record begins a new segment.
            long old = System.currentTimeMillis() - Duration.ofDays(8).toMillis();
            byte[] value = new byte[80];
            for (long i = 0; i < 2L * count; i++) {
                long key = (i - i % SPREAD + i * 7919 % SPREAD) / 2;
                producer.send(new ProducerRecord<>(topic, 0, old, ("key-" + key).getBytes(), value));
            }
            producer.flush();
            producer.send(new ProducerRecord<>(topic, 0, "last".getBytes(), value)).get();
        }
    }

    static KafkaProducer<byte[], byte[]> producer(String servers, Map<String, Object> more) {
        Map<String, Object> settings = new HashMap<>(more);
        settings.put("bootstrap.servers", servers);
        return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
    }
}
