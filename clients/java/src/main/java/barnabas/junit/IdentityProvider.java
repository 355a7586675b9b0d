package barnabas.junit;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/** Signs the tokens of a broker with {@code oauth = true}, and serves a token endpoint for client credentials. */
public final class IdentityProvider {
  private static final String ALLOWED_URLS = "org.apache.kafka.sasl.oauthbearer.allowed.urls";

  private final TestBroker broker;

  IdentityProvider(TestBroker broker) {
    this.broker = broker;
  }

  /** Returns the token endpoint. A client id is a user's name, and its secret is that user's password. */
  public String tokenUrl() {
    return text("oauth.token_url", Map.of());
  }

  /** Returns the URL of the key set, for an application that checks the tokens too. */
  public String jwksUrl() {
    return text("oauth.jwks_url", Map.of());
  }

  /** Returns the {@code iss} claim of the tokens. */
  public String issuer() {
    return text("oauth.issuer", Map.of());
  }

  /** Returns the {@code aud} claim of the tokens. */
  public String audience() {
    return text("oauth.audience", Map.of());
  }

  /** Returns a token for any user, also while the endpoint is stopped. With a lifetime of 0 it has already expired. */
  public String token(String user, Duration lifetime) {
    return text("oauth.token", Map.of("user", user, "lifetime", Faults.seconds(lifetime)));
  }

  /** Has the endpoint's later tokens last this long, instead of an hour. */
  public void setTokenLifetime(Duration lifetime) {
    broker.send("oauth.set_token_lifetime", Map.of("lifetime", Faults.seconds(lifetime)));
  }

  /** Has the endpoint refuse connections. Tokens that clients already have stay valid. */
  public void stop() {
    broker.send("oauth.stop", Map.of());
  }

  /** Has the endpoint serve again, at the same URL. */
  public void start() {
    broker.send("oauth.start", Map.of());
  }

  private String text(String method, Map<String, ?> params) {
    return broker.send(method, params).getAsString();
  }

  /** Adds or removes a URL in the system property that lists the endpoints which Kafka's client may ask. */
  static synchronized void setAllowed(String url, boolean isAllowed) {
    List<String> urls = new ArrayList<>(List.of(System.getProperty(ALLOWED_URLS, "").split(",")));
    urls.removeAll(List.of("", url));
    if (isAllowed) {
      urls.add(url);
    }
    if (urls.isEmpty()) {
      System.clearProperty(ALLOWED_URLS);
    } else {
      System.setProperty(ALLOWED_URLS, String.join(",", urls));
    }
  }

  /** Returns whether Kafka's own login handler can load. It needs Jackson, on which kafka-clients does not depend. */
  static boolean hasJackson() {
    String mapper = "com/fasterxml/jackson/databind/ObjectMapper.class";
    return IdentityProvider.class.getClassLoader().getResource(mapper) != null;
  }
}
