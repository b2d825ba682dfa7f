// Kafka Streams against the broker at $BOOTSTRAP, with exactly_once_v2. Prints one `ok` or `not ok` line per check.
//
// The arguments are the values of `group.protocol` to try. With `streams` each task has a standby, and the broker must
// allow a session of 6 s and a heartbeat every 500 ms.
//
// Some applications run in processes of their own, and are killed while they work: for minutes if $LONG is 1.

import java.io.File;
import java.io.IOException;
import java.io.OutputStream;
import java.io.PrintStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Random;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.StreamsGroupDescription;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.GroupIdNotFoundException;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyQueryMetadata;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.tests.SmokeTestDriver;

public class Streams {
    interface Body { void run() throws Exception; }

    static final String SERVERS = System.getenv().getOrDefault("BOOTSTRAP", "127.0.0.1:9092");
    static final int REPLICAS = Integer.parseInt(System.getenv().getOrDefault("NODES", "1"));
    static final boolean LONG = "1".equals(System.getenv("LONG"));
    /** Time in which the input of the smoke test is written. */
    static final int SECONDS = LONG ? 90 : 6;
    static final int PAUSE_MS = LONG ? 15_000 : 4000;
    static final long SEED = Long.parseLong(System.getenv().getOrDefault("SEED", Long.toString(System.nanoTime())));
    static final Random random = new Random(SEED);
    static final int PARTITIONS = 3;
    static final int LINES = 1000;
    static final List<Process> children = new ArrayList<>();
    static boolean failed = false;
    static String protocol;

    public static void main(String[] args) throws Exception {
        Path folder = Files.createTempDirectory("ottla-streams-");
        Runtime.getRuntime().addShutdownHook(new Thread(() -> children.forEach(Process::destroyForcibly)));
        for (String name : args) {
            protocol = name;
            check(name + ": words are counted exactly once", () -> countWords(folder.resolve(name + "-words")));
            check(name + ": Kafka's smoke test, with killed applications", () -> smokeTest(folder.resolve(name + "-smoke")));
        }
        // After a failure the logs of the applications stay.
        if (!failed) try (var files = Files.walk(folder)) {
            files.sorted(Comparator.reverseOrder()).map(Path::toFile).forEach(File::delete);
        }
        System.exit(failed ? 1 : 0);
    }

    static void check(String name, Body body) {
        long start = System.nanoTime();
        try {
            body.run();
            System.out.println("ok " + name);
        } catch (Throwable error) {
            failed = true;
            System.out.println("not ok " + name + " (seed " + SEED + "): " + error.toString().split("\n")[0]);
            error.printStackTrace();
        }
        System.out.println("  after " + (System.nanoTime() - start) / 1_000_000 + " ms");
    }

    /** The counts of each word are 1, 2, 3 and so on, each once, although an application is replaced meanwhile. */
    static void countWords(Path folder) throws Exception {
        String run = protocol + "-" + Long.toHexString(SEED), in = "lines-" + run, out = "counts-" + run;
        createTopics(List.of(in, out), PARTITIONS);
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(in)
            .flatMapValues(line -> Arrays.asList(line.split(" ")))
            .groupBy((key, word) -> word)
            .count(Materialized.as("counts"))
            .toStream()
            .to(out, Produced.with(Serdes.String(), Serdes.Long()));
        Map<String, Long> expected = new TreeMap<>();
        prepareGroup("words-" + run);
        KafkaStreams first = new KafkaStreams(builder.build(), settings("words-" + run, folder, 1));
        KafkaStreams second = new KafkaStreams(builder.build(), settings("words-" + run, folder, 2));
        first.start();
        writeLines(in, expected);
        second.start();
        writeLines(in, expected);
        if (protocol.equals("streams")) checkStandbys("words-" + run, first, second);
        first.close(Duration.ofSeconds(30));
        writeLines(in, expected);
        try {
            checkCounts(out, expected);
        } finally {
            second.close(Duration.ofSeconds(30));
        }
    }

    /** Both applications work, each has a standby of the other's state, and both know where to query a key. */
    static void checkStandbys(String group, KafkaStreams first, KafkaStreams second) throws Exception {
        await("a stable group with standbys", () -> hasStandbys(describe(group), PARTITIONS));
        await("the same endpoints in both applications", () -> {
            if (!first.state().isRunningOrRebalancing() || !second.state().isRunningOrRebalancing()) return false;
            KeyQueryMetadata one = first.queryMetadataForKey("counts", "word1", new StringSerializer());
            KeyQueryMetadata other = second.queryMetadataForKey("counts", "word1", new StringSerializer());
            return one != null && one.equals(other) && one.standbyHosts().size() == 1 && !one.standbyHosts().contains(one.activeHost());
        });
    }

    static boolean hasStandbys(StreamsGroupDescription group, int least) {
        int standbys = group.members().stream().flatMap(member -> member.assignment().standbyTasks().stream())
            .mapToInt(tasks -> tasks.partitions().size()).sum();
        return group.groupState() == GroupState.STABLE && standbys >= least
            && group.members().stream().noneMatch(member -> member.assignment().activeTasks().isEmpty());
    }

    static StreamsGroupDescription describe(String group) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", SERVERS))) {
            return admin.describeStreamsGroups(List.of(group)).all().get().get(group);
        }
    }

    /** Removes the group and the topics of an earlier run. With `streams` the settings of the group are on the broker. */
    static void prepareGroup(String group) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", SERVERS))) {
            await("the end of the earlier group", () -> {
                try {
                    admin.deleteConsumerGroups(List.of(group)).all().get();
                } catch (ExecutionException error) {
                    if (!(error.getCause() instanceof GroupIdNotFoundException)) throw error;
                }
                return true;
            });
            admin.deleteTopics(admin.listTopics().names().get().stream().filter(name -> name.startsWith(group + "-")).toList()).all().get();
            if (!protocol.equals("streams")) return;
            var changes = Map.of("session.timeout.ms", "6000", "heartbeat.interval.ms", "500", "num.standby.replicas", "1",
                    "initial.rebalance.delay.ms", "500").entrySet().stream()
                .map(one -> new AlterConfigOp(new ConfigEntry("streams." + one.getKey(), one.getValue()), AlterConfigOp.OpType.SET));
            admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, group), changes.toList())).all().get();
        }
    }

    /** An error of the cluster counts as "not yet". */
    static void await(String what, Callable<Boolean> isThere) throws Exception {
        long deadline = System.currentTimeMillis() + 120_000;
        for (String last = "no error"; ; Thread.sleep(250)) {
            try {
                if (isThere.call()) return;
            } catch (ExecutionException error) {
                last = error.getCause().toString();
            }
            require(System.currentTimeMillis() < deadline, "waited in vain for " + what + ": " + last);
        }
    }

    static Properties settings(String application, Path folder, int port) {
        Properties settings = settings(application, folder.resolve(Integer.toString(port)));
        // Nothing listens there: the address only names the application in answers to queries.
        settings.put("application.server", "localhost:" + port);
        return settings;
    }

    static Properties settings(String application, Path folder) {
        Properties settings = new Properties();
        settings.putAll(Map.of("application.id", application, "bootstrap.servers", SERVERS, "state.dir", folder.toString(),
            "processing.guarantee", "exactly_once_v2", "replication.factor", REPLICAS, "statestore.cache.max.bytes", 0,
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class));
        settings.putAll(Map.of("commit.interval.ms", 100, "auto.offset.reset", "earliest", "topology.optimization", "none",
            "group.protocol", protocol));
        // A new member is noticed soon, and a killed one too.
        if (protocol.equals("classic")) settings.putAll(Map.of("session.timeout.ms", 6000, "heartbeat.interval.ms", 500));
        return settings;
    }

    static void writeLines(String topic, Map<String, Long> expected) {
        Map<String, Object> settings = Map.of("bootstrap.servers", SERVERS, "linger.ms", 5);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (int line = 0; line < LINES; line++) {
                List<String> words = new ArrayList<>();
                for (int i = random.nextInt(5); i >= 0; i--) words.add("word" + random.nextInt(50));
                words.forEach(word -> expected.merge(word, 1L, Long::sum));
                producer.send(new ProducerRecord<>(topic, Integer.toString(line), String.join(" ", words)));
            }
        }
    }

    static void checkCounts(String topic, Map<String, Long> expected) {
        Map<String, Object> settings = Map.of("bootstrap.servers", SERVERS, "isolation.level", "read_committed", "auto.offset.reset", "earliest");
        Map<String, Long> counts = new TreeMap<>();
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new LongDeserializer())) {
            List<TopicPartition> partitions = new ArrayList<>();
            for (int i = 0; i < PARTITIONS; i++) partitions.add(new TopicPartition(topic, i));
            consumer.assign(partitions);
            long deadline = System.currentTimeMillis() + 120_000;
            while (!counts.equals(expected)) {
                require(System.currentTimeMillis() < deadline, "the counts stay at " + total(counts) + " of " + total(expected));
                for (ConsumerRecord<String, Long> record : consumer.poll(Duration.ofMillis(200))) {
                    long last = counts.getOrDefault(record.key(), 0L);
                    require(record.value() == last + 1, record.key() + " is " + record.value() + " after " + last);
                    counts.put(record.key(), record.value());
                }
            }
        }
    }

    static long total(Map<String, Long> counts) {
        return counts.values().stream().mapToLong(Long::longValue).sum();
    }

    /** Kafka's own test: many stores, windows and joins, whose results are compared with the input. */
    static void smokeTest(Path folder) throws Exception {
        List<String> topics = new ArrayList<>(Arrays.asList(SmokeTestDriver.topics()));
        topics.addAll(List.of("fk", "min-raw", "min-suppressed", "sws-raw", "sws-suppressed"));
        children.forEach(Process::destroyForcibly);
        children.clear();
        prepareGroup("SmokeTest");
        createTopics(topics.stream().distinct().toList(), PARTITIONS);
        avoidMidnight();
        var killer = new Thread(() -> replaceApplications(folder));
        killer.start();
        PrintStream output = System.out;
        // The driver prints a lot.
        System.setOut(new PrintStream(OutputStream.nullOutputStream()));
        try {
            Map<String, Set<Integer>> written = SmokeTestDriver.generate(SERVERS, 10, 500, Duration.ofSeconds(SECONDS));
            killer.interrupt();
            killer.join();
            require(children.stream().allMatch(Process::isAlive), "an application has ended: see " + folder);
            var result = SmokeTestDriver.verify(SERVERS, written, 500, true);
            require(result.passed(), result.result().replace('\n', ' '));
            if (protocol.equals("streams")) await("a stable group with standbys", () -> hasStandbys(describe("SmokeTest"), 1));
        } finally {
            System.setOut(output);
        }
        // They close their stores and leave the group.
        for (Process child : children) child.destroy();
        for (Process child : children) require(child.waitFor(60, TimeUnit.SECONDS), "an application does not end");
    }

    /** The smoke test aggregates by day and expects one result for each key, so all of its input must have the same date in UTC. */
    static void avoidMidnight() throws InterruptedException {
        long day = Duration.ofDays(1).toMillis(), left = day - System.currentTimeMillis() % day;
        if (left < (SECONDS + 120) * 1000L) Thread.sleep(left + 1000);
    }

    /** Runs two applications and kills one of them now and then. Its state stays in its folder. */
    static void replaceApplications(Path folder) {
        try {
            for (int at = 0; at < 2; at++) children.add(application(folder.resolve(Integer.toString(at))));
            for (int at = 0; ; at = 1 - at) {
                Thread.sleep(PAUSE_MS);
                children.get(at).destroyForcibly().waitFor();
                children.set(at, application(folder.resolve(Integer.toString(at))));
            }
        } catch (InterruptedException over) {
            // The input is complete.
        } catch (IOException error) {
            throw new RuntimeException(error);
        }
    }

    static Process application(Path folder) throws IOException {
        Files.createDirectories(folder);
        Properties settings = settings("SmokeTest", folder);
        // The test needs its own types.
        settings.keySet().removeAll(Set.of("default.key.serde", "default.value.serde"));
        StringBuilder text = new StringBuilder();
        settings.forEach((key, value) -> text.append(key).append('=').append(value).append('\n'));
        Path file = folder.resolve("streams.properties");
        Files.writeString(file, text);
        return new ProcessBuilder("java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"),
            "org.apache.kafka.streams.tests.StreamsSmokeTest", file.toString(), "process")
            .redirectErrorStream(true).redirectOutput(ProcessBuilder.Redirect.appendTo(folder.resolve("log").toFile())).start();
    }

    static void createTopics(List<String> names, int partitions) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", SERVERS))) {
            List<String> old = admin.listTopics().names().get().stream().filter(names::contains).toList();
            if (!old.isEmpty()) admin.deleteTopics(old).all().get();
            List<NewTopic> topics = names.stream().map(name -> new NewTopic(name, partitions, (short) REPLICAS)).toList();
            admin.createTopics(topics).all().get();
        }
    }

    static void require(boolean fact, String otherwise) {
        if (!fact) throw new AssertionError(otherwise);
    }
}
