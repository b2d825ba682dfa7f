// Sends records with random keys at a fixed rate, with Apache Kafka's Java producer. One JVM serves a whole run.
//
// Each line of standard input is a load: BOOTSTRAP TOPIC PRODUCERS MB_PER_SECOND SECONDS BATCH_BYTES LINGER_MS. The program prints
// "begin" before the first record that counts, and at the end the MB, the seconds and the p99 in ms. Any error ends it.

import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Stream;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.IntegerSerializer;

public class KeyedLoad {
    static final int RECORD_BYTES = 1000, KEYS = 300_000;
    static final long SECOND = 1_000_000_000L, PAUSE = 250_000;
    static final Random RANDOM = new Random(1);
    static final byte[] VALUE = new byte[RECORD_BYTES];

    public static void main(String[] unused) {
        RANDOM.nextBytes(VALUE);
        for (var words = new Scanner(System.in); words.hasNext(); ) {
            String servers = words.next(), topic = words.next();
            int count = words.nextInt(), perSecond = words.nextInt() * (1_000_000 / RECORD_BYTES), seconds = words.nextInt();
            Map<String, Object> settings = Map.of("bootstrap.servers", servers, "batch.size", words.next(), "linger.ms", words.next());
            measure(Stream.generate(() -> connect(settings, topic)).limit(count).toList(), topic, perSecond, seconds);
        }
    }

    /** Returns a producer that has written to each partition. */
    static KafkaProducer<Integer, byte[]> connect(Map<String, Object> settings, String topic) {
        var producer = new KafkaProducer<>(settings, new IntegerSerializer(), new ByteArraySerializer());
        producer.partitionsFor(topic).forEach(one -> producer.send(new ProducerRecord<>(topic, one.partition(), 0, VALUE), (ack, error) -> check(error)));
        producer.flush();
        return producer;
    }

    static void measure(List<KafkaProducer<Integer, byte[]>> producers, String topic, int perSecond, int seconds) {
        long[] latencies = new long[perSecond * seconds];
        LockSupport.parkNanos(SECOND);
        System.out.println("begin");
        long start = System.nanoTime();
        int count = 0;
        for (long now = start; count < latencies.length && now < start + seconds * SECOND; now = System.nanoTime()) {
            // A latency begins at the scheduled time, so a producer that blocks does not hide a stall.
            long scheduled = start + count * SECOND / perSecond;
            if (now < scheduled) {
                LockSupport.parkNanos(PAUSE);
                continue;
            }
            int number = count++;
            producers.get(number % producers.size()).send(new ProducerRecord<>(topic, RANDOM.nextInt(KEYS), VALUE), (ack, error) -> {
                check(error);
                latencies[number] = System.nanoTime() - scheduled;
            });
        }
        producers.forEach(KafkaProducer::close);
        double elapsed = (double) (System.nanoTime() - start) / SECOND;
        Arrays.sort(latencies, 0, count);
        System.out.printf(Locale.ROOT, "%f %f %f%n", count / 1e6 * RECORD_BYTES, elapsed, latencies[count / 100 * 99] / 1e6);
    }

    static void check(Exception error) {
        if (error != null) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }
}
