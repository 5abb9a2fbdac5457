package shop;

import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.AfterRollbackProcessor;
import org.springframework.kafka.listener.DeadLetterPublishingRecoverer;
import org.springframework.kafka.listener.DefaultAfterRollbackProcessor;
import org.springframework.util.backoff.FixedBackOff;

/** Writes an invoice for each order, or moves the order to orders-dlt after three failures. */
@SpringBootApplication
public class Billing {
    private final KafkaTemplate<Object, Object> template;

    Billing(KafkaTemplate<Object, Object> template) {
        this.template = template;
    }

    @KafkaListener(id = "billing", topics = "orders", concurrency = "3")
    void bill(ConsumerRecord<String, String> order) {
        template.send("invoices", order.key(), order.value());
        // The exception aborts the transaction, which withdraws the invoice.
        if (Integer.parseInt(order.value()) % 100 == 0) throw new IllegalStateException("payment declined");
    }

    @Bean
    AfterRollbackProcessor<Object, Object> deadLetters() {
        var recoverer = new DeadLetterPublishingRecoverer(template);
        return new DefaultAfterRollbackProcessor<>(recoverer, new FixedBackOff(0, 2), template, true);
    }

    public static void main(String[] arguments) {
        SpringApplication.run(Billing.class, arguments);
    }
}
