import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Java's share consumers, one thread each. `workers.py` describes the commands and the events. */
public class Worker {
    static final Map<String, Long> PAUSES_MS = Map.of("slow", 50L, "hold", 3_600_000L, "renew", 3_000L);
    /** Six renewals, three seconds apart, outlast a lock of 15 seconds. */
    static final int RENEWALS = 6;

    final String name;
    final CountDownLatch stop = new CountDownLatch(1);
    int renewals;

    Worker(String name) {
        this.name = name;
    }

    public static void main(String[] args) throws Exception {
        Map<String, Worker> workers = new HashMap<>();
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
        System.out.println("ready");
        for (String line; (line = commands.readLine()) != null; ) {
            String[] words = line.split(" ");
            Worker worker = workers.computeIfAbsent(words[1], Worker::new);
            if (words[0].equals("stop")) {
                worker.stop.countDown();
                continue;
            }
            Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", args[0]));
            for (int i = 3; i < words.length; i++) settings.put(words[i].split("=")[0], words[i].split("=")[1]);
            new Thread(() -> worker.work(words[2], settings)).start();
        }
        Runtime.getRuntime().halt(0);
    }

    void work(String topic, Map<String, Object> settings) {
        boolean isExplicit = settings.get("share.acknowledgement.mode").equals("explicit");
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (stop.getCount() > 0) {
                var records = consumer.poll(Duration.ofMillis(500));
                if (!records.isEmpty()) handle(consumer, records, isExplicit);
            }
        } catch (Exception error) {
            error.printStackTrace();
            System.out.println("failed " + name + " 0 0 0 0 " + error.toString().replace('\n', ' '));
        }
        System.out.println("stopped " + name + " 0 0 0 0 -");
    }

    void handle(ShareConsumer<String, String> consumer, ConsumerRecords<String, String> records, boolean isExplicit) throws Exception {
        records.forEach(record -> tell("got", record));
        Map<ConsumerRecord<String, String>, String> outcomes = new LinkedHashMap<>();
        for (var record : records) {
            String[] words = record.value().split(" ");
            String step = words.length == 1 ? "accept" : words[Math.min(record.deliveryCount().get(), words.length - 1)];
            stop.await(PAUSES_MS.getOrDefault(step, 0L), TimeUnit.MILLISECONDS);
            AcknowledgeType type = switch (step) {
                case "release" -> AcknowledgeType.RELEASE;
                case "reject" -> AcknowledgeType.REJECT;
                case "renew" -> renewals++ < RENEWALS ? AcknowledgeType.RENEW : AcknowledgeType.ACCEPT;
                default -> AcknowledgeType.ACCEPT;
            };
            tell(type.toString(), record);
            if (isExplicit) consumer.acknowledge(record, type);
            outcomes.put(record, type == AcknowledgeType.RELEASE ? "released" : type == AcknowledgeType.RENEW ? "renewed" : "finished");
        }
        Set<Integer> stored = new HashSet<>();
        consumer.commitSync(Duration.ofSeconds(20)).forEach((partition, error) -> {
            if (error.isEmpty()) stored.add(partition.partition());
        });
        outcomes.forEach((record, outcome) -> tell(stored.contains(record.partition()) ? outcome : "refused", record));
    }

    void tell(String kind, ConsumerRecord<String, String> record) {
        System.out.println(kind + " " + name + " " + record.partition() + " " + record.offset() + " " + record.deliveryCount().get()
            + " " + System.currentTimeMillis() + " " + record.value());
    }
}
