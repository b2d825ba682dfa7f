// A distributed worker of Kafka Connect against the broker at $BOOTSTRAP: the file source and sink connectors copy a file
// through a topic. Prints one `ok` or `not ok` line per check. The worker is killed and started again, often
// if $LONG is 1.

import java.io.File;
import java.io.IOException;
import java.net.ServerSocket;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

public class Connect {
    interface Body { void run() throws Exception; }
    interface Condition { boolean holds() throws Exception; }

    static final String SERVERS = System.getenv().getOrDefault("BOOTSTRAP", "127.0.0.1:9092");
    static final String REPLICAS = System.getenv().getOrDefault("NODES", "1");
    static final int KILLS = "1".equals(System.getenv("LONG")) ? 8 : 1;
    static final String RUN = Long.toHexString(System.nanoTime());
    static final String TOPIC = "file-" + RUN;
    /** A multiple of the file source's batch of 2,000: the source holds back a few lines that follow a full batch. */
    static final int LINES = 20_000;
    /**
     * A killed worker may leave a transaction open in the topic of offsets. The next worker then waits until the broker aborts it
     * (KAFKA-14091): 60 s for the timeout, and up to 10 s for the broker's next check. Apache Kafka takes as long.
     */
    static final long PATIENCE_MS = 180_000;
    static final HttpClient http = HttpClient.newHttpClient();
    static Path folder;
    static String rest;
    static Process worker;
    static int written = 0;
    static boolean failed = false;

    public static void main(String[] args) throws Exception {
        folder = Files.createTempDirectory("ottla-connect-");
        Runtime.getRuntime().addShutdownHook(new Thread(() -> { if (worker != null) worker.destroyForcibly(); }));
        check("a file is copied through a topic", Connect::copy);
        check("a killed worker goes on exactly once", Connect::kill);
        check("connectors are paused, and deleted with their offsets", Connect::remove);
        worker.destroyForcibly().waitFor();
        if (failed) System.err.println(Files.readString(folder.resolve("log")));
        try (var files = Files.walk(folder)) {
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
            System.out.println("not ok " + name + ": " + error.toString().split("\n")[0]);
            error.printStackTrace();
        }
        System.out.println("  after " + (System.nanoTime() - start) / 1_000_000 + " ms");
    }

    static void copy() throws Exception {
        append();
        startWorker();
        create("source-" + RUN, Map.of("connector.class", "FileStreamSource", "file", source().toString(), "topic", TOPIC,
            "exactly.once.support", "required", "transaction.boundary", "poll"));
        create("sink-" + RUN, Map.of("connector.class", "FileStreamSink", "file", sink().toString(), "topics", TOPIC,
            "consumer.override.isolation.level", "read_committed", "consumer.override.session.timeout.ms", "6000"));
        until("the sink has all lines", () -> Files.exists(sink()) && Files.size(sink()) >= Files.size(source()));
        require(Files.mismatch(source(), sink()) == -1, "the copy differs");
    }

    /** The source commits its offsets with its records. The sink may write lines again. */
    static void kill() throws Exception {
        for (int kill = 0; kill < KILLS; kill++) {
            long before = Files.size(sink());
            append();
            until("the sink goes on", () -> Files.size(sink()) > before);
            worker.destroyForcibly().waitFor();
            dropHalfLine();
            append();
            startWorker();
        }
        List<String> lines = Files.readAllLines(source());
        requireLines("the topic", readTopic(lines.size()), lines);
        until("the sink has all lines", () -> Files.readString(sink()).endsWith(lines.get(lines.size() - 1) + "\n"));
        requireLines("the copy", new ArrayList<>(new LinkedHashSet<>(Files.readAllLines(sink()))), lines);
    }

    /** The file sink writes through a buffer, so a kill can cut a line. The sink has not committed it, and writes it again. */
    static void dropHalfLine() throws IOException {
        String copy = Files.readString(sink());
        Files.writeString(sink(), copy.substring(0, copy.lastIndexOf('\n') + 1));
    }

    static void remove() throws Exception {
        for (String name : List.of("source-" + RUN, "sink-" + RUN)) {
            call("PUT", "/connectors/" + name + "/stop", "");
            until(name + " stops", () -> call("GET", "/connectors/" + name + "/status", null).contains("\"STOPPED\""));
            require(call("GET", "/connectors/" + name + "/offsets", null).contains("\"offset\""), "no offsets");
            until(name + " forgets", () -> call("DELETE", "/connectors/" + name + "/offsets", null).contains("reset"));
            call("DELETE", "/connectors/" + name, null);
        }
        until("none is left", () -> call("GET", "/connectors", null).equals("[]"));
    }

    static Path source() { return folder.resolve("source.txt"); }
    static Path sink() { return folder.resolve("sink.txt"); }

    static void append() throws IOException {
        StringBuilder lines = new StringBuilder();
        for (int line = 0; line < LINES; line++) lines.append("line ").append(written++).append('\n');
        Files.writeString(source(), lines, StandardOpenOption.CREATE, StandardOpenOption.APPEND);
    }

    static void startWorker() throws Exception {
        int port;
        try (ServerSocket free = new ServerSocket(0)) { port = free.getLocalPort(); }
        rest = "http://127.0.0.1:" + port;
        String topics = "";
        for (String name : List.of("config", "offset", "status")) {
            topics += name + ".storage.topic=connect-" + name + "-" + RUN + "\n" + name + ".storage.replication.factor=" + REPLICAS + "\n";
        }
        Path file = folder.resolve("worker.properties");
        Files.writeString(file, topics + "offset.storage.partitions=5\nstatus.storage.partitions=2\nbootstrap.servers=" + SERVERS
            + "\ngroup.id=connect-" + RUN + "\nlisteners=" + rest + "\nexactly.once.source.support=enabled\noffset.flush.interval.ms=500"
            + "\nkey.converter=org.apache.kafka.connect.storage.StringConverter\nvalue.converter=org.apache.kafka.connect.storage.StringConverter"
            + "\nsession.timeout.ms=6000\nheartbeat.interval.ms=500\nscheduled.rebalance.max.delay.ms=1000\nplugin.discovery=service_load\n");
        worker = new ProcessBuilder("java", "-Xmx384m", "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"),
            "org.apache.kafka.connect.cli.ConnectDistributed", file.toString())
            .redirectErrorStream(true).redirectOutput(ProcessBuilder.Redirect.appendTo(folder.resolve("log").toFile())).start();
        until("the worker answers", () -> call("GET", "/connectors", null).startsWith("["));
    }

    static void create(String name, Map<String, String> config) throws Exception {
        StringBuilder json = new StringBuilder("{\"tasks.max\":\"1\"");
        config.forEach((key, value) -> json.append(",\"").append(key).append("\":\"").append(value).append('"'));
        until(name + " is created", () -> call("PUT", "/connectors/" + name + "/config", json + "}").contains(name));
    }

    /** Returns the answer; empty while the worker cannot serve the request. */
    static String call(String method, String path, String body) throws Exception {
        var request = HttpRequest.newBuilder(URI.create(rest + path)).timeout(Duration.ofSeconds(30)).header("Content-Type", "application/json")
            .method(method, body == null ? HttpRequest.BodyPublishers.noBody() : HttpRequest.BodyPublishers.ofString(body)).build();
        try {
            HttpResponse<String> answer = http.send(request, HttpResponse.BodyHandlers.ofString());
            if (answer.statusCode() / 100 == 2) return answer.body();
            // A rebalance, or a worker that is starting.
            require(answer.statusCode() == 409 || answer.statusCode() >= 500 || answer.statusCode() == 404, path + ": " + answer.body());
            return "";
        } catch (IOException starting) {
            require(worker.isAlive(), "the worker has ended");
            return "";
        }
    }

    /** The first `count` values of the topic, and those that follow within a second. */
    static List<String> readTopic(int count) {
        Map<String, Object> settings = Map.of("bootstrap.servers", SERVERS, "isolation.level", "read_committed", "auto.offset.reset", "earliest");
        List<String> values = new ArrayList<>();
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(new TopicPartition(TOPIC, 0)));
            long deadline = System.currentTimeMillis() + PATIENCE_MS;
            while (System.currentTimeMillis() < deadline) {
                var records = consumer.poll(Duration.ofSeconds(1));
                for (ConsumerRecord<String, String> record : records) values.add(record.value());
                if (records.isEmpty() && values.size() >= count) break;
            }
        }
        return values;
    }

    static void until(String event, Condition condition) throws Exception {
        long deadline = System.currentTimeMillis() + PATIENCE_MS;
        while (!condition.holds()) {
            require(System.currentTimeMillis() < deadline, "not in time: " + event);
            Thread.sleep(50);
        }
    }

    /** Tells wrong lines from lines that have not arrived. */
    static void requireLines(String name, List<String> found, List<String> lines) {
        for (int at = 0; at < Math.min(found.size(), lines.size()); at++) {
            require(found.get(at).equals(lines.get(at)), name + " has '" + found.get(at) + "' in place of '" + lines.get(at) + "'");
        }
        require(found.size() == lines.size(), name + " has " + found.size() + " lines, and the file " + lines.size());
    }

    static void require(boolean fact, String otherwise) {
        if (!fact) throw new AssertionError(otherwise);
    }
}
