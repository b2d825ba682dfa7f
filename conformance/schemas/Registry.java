// Confluent's Java client, as Apache Flink ships it, with Kafka's producer and consumer. Flink leaves out the parsers
// for Protobuf and JSON Schema, so the payloads are given as bytes. clients.py runs this.
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.RestService;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.exceptions.RestClientException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.serialization.*;

public class Registry {
    static final String URL = System.getenv("REGISTRY");
    static final Map<String, Object> KAFKA = Map.of("bootstrap.servers", System.getenv("BOOTSTRAP"), "linger.ms", 60_000);
    static final String AVRO = "{\"type\":\"record\",\"name\":\"J\",\"fields\":[{\"name\":\"id\",\"type\":\"int\"}]}";
    static int code = 0;

    interface Check { void run() throws Exception; }

    static void check(String name, Check body) {
        try {
            body.run();
            System.out.println("ok java: " + name);
        } catch (Throwable fault) {
            System.out.println("not ok java: " + name + ": " + fault);
            code = 1;
        }
    }

    static void expect(boolean holds, Object found) {
        if (!holds) throw new AssertionError(found);
    }

    static KafkaProducer<byte[], byte[]> producer() {
        return new KafkaProducer<>(KAFKA, new ByteArraySerializer(), new ByteArraySerializer());
    }

    static byte[] framed(int id, byte... payload) {
        return ByteBuffer.allocate(5 + payload.length).put((byte) 0).putInt(id).put(payload).array();
    }

    static void thereAndBack(String type, String schema, byte... payload) throws Exception {
        var topic = "java-" + type.toLowerCase(Locale.ROOT);
        var rest = new RestService(URL);
        int id = rest.registerSchema(schema, type, List.of(), topic + "-value").getId();
        expect(rest.lookUpSubjectVersion(schema, type, List.of(), topic + "-value", false).getId() == id, id);
        try (var producer = producer(); var consumer = new KafkaConsumer<>(KAFKA, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            var sent = producer.send(new ProducerRecord<>(topic, framed(id, payload)));
            producer.flush();
            consumer.assign(List.of(new TopicPartition(topic, 0)));
            consumer.seek(new TopicPartition(topic, 0), sent.get().offset());
            var value = consumer.poll(Duration.ofSeconds(60)).iterator().next().value();
            expect(Arrays.equals(value, framed(id, payload)), value);
            expect(rest.getId(ByteBuffer.wrap(value).getInt(1)).getSchemaType().equals(type), type);
        }
    }

    public static void main(String[] arguments) {
        check("avro", () -> thereAndBack("AVRO", AVRO, (byte) 14));
        check("protobuf", () -> thereAndBack("PROTOBUF", "syntax = \"proto3\"; message J { int32 id = 1; }", (byte) 0, (byte) 8, (byte) 7));
        check("json", () -> thereAndBack("JSON", "{\"type\":\"object\"}", "{}".getBytes()));
        var client = new CachedSchemaRegistryClient(URL, 10);
        check("parsed schemas, and the refusal of an incompatible one", () -> {
            int id = client.getId("java-avro-value", new AvroSchema(AVRO));
            expect(new CachedSchemaRegistryClient(URL, 10).getSchemaById(id).equals(new AvroSchema(AVRO)), id);
            try {
                expect(false, client.register("java-avro-value", new AvroSchema(AVRO.replace("\"int\"", "\"string\""))));
            } catch (RestClientException refusal) {
                expect(refusal.getStatus() == 409, refusal);
            }
        });
        check("the broker names the bad record of a batch and its field", () -> {
            int id = client.getId("java-avro-value", new AvroSchema(AVRO));
            try (var producer = producer()) {
                var faults = new ArrayList<Exception>();
                for (var value : List.of(framed(id, (byte) 2), framed(id))) {
                    producer.send(new ProducerRecord<>("java-avro", value), (sent, fault) -> faults.add(fault));
                }
                producer.flush();
                expect(faults.get(0) != null && !(faults.get(0) instanceof InvalidRecordException), faults);
                expect(faults.get(1) instanceof InvalidRecordException && faults.get(1).getMessage().contains("field id"), faults);
            }
        });
        System.exit(code);
    }
}
