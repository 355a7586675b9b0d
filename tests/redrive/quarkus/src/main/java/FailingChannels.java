import jakarta.enterprise.context.ApplicationScoped;
import java.io.IOException;
import org.eclipse.microprofile.reactive.messaging.Incoming;

/** Two groups that fail on every order: one at once, and one after two retry topics. */
@ApplicationScoped
public class FailingChannels {
  @Incoming("direct")
  public void direct(String order) {
    throw new IllegalStateException("no stock service");
  }

  @Incoming("retried")
  public void retried(String order) {
    throw new IllegalStateException("no stock service", new IOException("down"));
  }
}
