import static org.junit.jupiter.api.Assertions.assertEquals;

import java.nio.file.Path;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class OrdersTest {
    @Test
    void ordersSurviveACrash(@TempDir Path data) throws Exception {
        try (var kafka = new Ottla(data);
                var producer = new KafkaProducer<>(
                        Map.of("bootstrap.servers", kafka.bootstrap), new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", "a letter")).get();
            kafka.crash();
            kafka.start();
            assertEquals(1, producer.send(new ProducerRecord<>("orders", "another")).get().offset());
        }
    }
}
