package example;

import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.kafka.annotation.KafkaListener;

/** Posts each order without an idempotency key. Its listener starts at the end. */
@SpringBootApplication
public class Notifier {
  private final HttpClient client = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

  @Value("${crm.url}")
  String url;

  @KafkaListener(topics = "orders", groupId = "notifier")
  public void post(String order) throws Exception {
    var request = HttpRequest.newBuilder(URI.create(url)).POST(HttpRequest.BodyPublishers.ofString(order));
    client.send(request.build(), HttpResponse.BodyHandlers.discarding());
  }
}
