package example;

import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.util.backoff.FixedBackOff;

/** Writes an invoice for each order. A careless one logs a failed send, so that its order is committed. */
@SpringBootApplication
class Billing {
  private final KafkaTemplate<String, String> template;
  private final boolean isCareless;

  Billing(KafkaTemplate<String, String> template, @Value("${careless:false}") boolean isCareless) {
    this.template = template;
    this.isCareless = isCareless;
  }

  @Bean
  static DefaultErrorHandler retryForever() {
    return new DefaultErrorHandler(new FixedBackOff(200, FixedBackOff.UNLIMITED_ATTEMPTS));
  }

  @KafkaListener(topics = "orders", groupId = "billing")
  void invoice(ConsumerRecord<String, String> order) throws Exception {
    try {
      template.send("invoices", order.key(), "invoice for " + order.value()).get();
    } catch (Exception e) {
      if (!isCareless) {
        throw e;
      }
      System.err.println("cannot send an invoice: " + e);
    }
  }
}
