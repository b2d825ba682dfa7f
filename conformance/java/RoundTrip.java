// For tls.py: writes its input to a topic, and prints the topic's first record. Arguments: broker, topic, client.properties.
import java.io.FileInputStream;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringDeserializer;

public class RoundTrip {
    public static void main(String[] arguments) throws Exception {
        var config = new Properties();
        config.load(new FileInputStream(arguments[2]));
        config.put("bootstrap.servers", arguments[0]);
        try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.send(new ProducerRecord<>(arguments[1], System.in.readAllBytes())).get();
        }
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            var partition = new TopicPartition(arguments[1], 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            System.out.println(consumer.poll(Duration.ofSeconds(60)).iterator().next().value());
        }
    }
}
