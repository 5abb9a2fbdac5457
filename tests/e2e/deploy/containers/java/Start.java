// Starts an image with one of the three container classes. See test_testcontainers.py.
import java.util.function.Supplier;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

public class Start {
    @SuppressWarnings("deprecation")
    public static void main(String[] arguments) throws Exception {
        var image = DockerImageName.parse(arguments[0]);
        var confluent = image.asCompatibleSubstituteFor("confluentinc/cp-kafka");
        switch (arguments[1]) {
            case "apache" -> {
                var kafka = new KafkaContainer(image.asCompatibleSubstituteFor("apache/kafka"));
                serve(kafka, kafka::getBootstrapServers);
            }
            case "confluent" -> {
                var kafka = new ConfluentKafkaContainer(confluent);
                serve(kafka, kafka::getBootstrapServers);
            }
            default -> {
                var kafka = new org.testcontainers.containers.KafkaContainer(confluent);
                serve(arguments[1].endsWith("kraft") ? kafka.withKraft() : kafka, kafka::getBootstrapServers);
            }
        }
    }

    static void serve(GenericContainer<?> kafka, Supplier<String> address) throws Exception {
        try (kafka) {
            kafka.start();
            System.out.println(address.get());
            System.in.readAllBytes();
        }
    }
}
