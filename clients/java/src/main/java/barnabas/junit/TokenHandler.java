package barnabas.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.net.URLEncoder;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.Set;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;

/**
 * Asks a test broker's token endpoint in a project without Jackson, where Kafka's own login handler cannot load.
 * {@link TestBroker#clientConfig()} names it. Kafka's client still decides when to ask.
 */
public final class TokenHandler implements AuthenticateCallbackHandler {
  private static final int TIMEOUT_MS = 30_000;

  private URI endpoint;
  private Map<String, ?> options;

  private record Token(String value, Set<String> scope, long lifetimeMs, String principalName, Long startTimeMs)
      implements OAuthBearerToken {}

  @Override
  public void configure(Map<String, ?> configs, String mechanism, List<AppConfigurationEntry> modules) {
    endpoint = URI.create((String) configs.get("sasl.oauthbearer.token.endpoint.url"));
    options = modules.get(0).getOptions();
  }

  @Override
  public void handle(Callback[] callbacks) throws IOException, UnsupportedCallbackException {
    for (Callback callback : callbacks) {
      if (!(callback instanceof OAuthBearerTokenCallback wanted)) {
        throw new UnsupportedCallbackException(callback);
      }
      String value = request();
      JsonObject claims = parse(Base64.getUrlDecoder().decode(value.split("\\.")[1]));
      long expiresMs = claims.get("exp").getAsLong() * 1000;
      long issuedMs = claims.get("iat").getAsLong() * 1000;
      wanted.token(new Token(value, Set.of(), expiresMs, claims.get("sub").getAsString(), issuedMs));
    }
  }

  private String request() throws IOException {
    String form =
        "grant_type=client_credentials&client_id=%s&client_secret=%s"
            .formatted(encoded("clientId"), encoded("clientSecret"));
    var connection = (HttpURLConnection) endpoint.toURL().openConnection(Proxy.NO_PROXY);
    connection.setConnectTimeout(TIMEOUT_MS);
    connection.setReadTimeout(TIMEOUT_MS);
    connection.setDoOutput(true);
    try {
      connection.getOutputStream().write(form.getBytes(UTF_8));
      return parse(connection.getInputStream().readAllBytes()).get("access_token").getAsString();
    } finally {
      connection.disconnect();
    }
  }

  private String encoded(String option) {
    return URLEncoder.encode(String.valueOf(options.get(option)), UTF_8);
  }

  private static JsonObject parse(byte[] json) {
    return JsonParser.parseString(new String(json, UTF_8)).getAsJsonObject();
  }

  @Override
  public void close() {}
}
