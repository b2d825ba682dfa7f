// The cases of security/clients.py.
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Secured {
    public static void main(String[] arguments) throws Exception {
        for (var one : new ObjectMapper().readTree(System.in)) {
            var topic = one.get("topic").asText();
            new Thread(() -> System.out.println(topic + " " + roundTrip(topic, one))).start();
        }
    }

    static String roundTrip(String topic, JsonNode one) {
        var config = new Properties();
        one.get("java").properties().forEach(setting -> config.put(setting.getKey(), setting.getValue().asText()));
        var value = one.get("value").asText();
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
                var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            producer.send(new ProducerRecord<>(topic, value)).get();
            Thread.sleep(one.get("pauseMs").asLong());
            producer.send(new ProducerRecord<>(topic, value)).get();
            var partition = new TopicPartition(topic, 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, 1);
            return consumer.poll(Duration.ofSeconds(60)).iterator().next().value().equals(value) ? "read back" : "another value";
        } catch (Exception error) {
            return error + " " + error.getCause();
        }
    }
}
