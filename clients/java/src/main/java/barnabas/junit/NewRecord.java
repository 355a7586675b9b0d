package barnabas.junit;

import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** A record for {@link TestBroker#produce(String, NewRecord)}. Text is encoded as UTF-8. */
public final class NewRecord {
  final Map<String, Object> params = new HashMap<>();
  private final List<List<Object>> headers = new ArrayList<>();

  private NewRecord(Object key, Object value) {
    params.put("key", key);
    params.put("values", Collections.singletonList(value));
    params.put("headers", headers);
  }

  /** Returns a record with a key and a value, of which either may be null. */
  public static NewRecord of(String key, String value) {
    return new NewRecord(key, value);
  }

  /** Returns a record with a key and a value, of which either may be null. */
  public static NewRecord ofBytes(byte[] key, byte[] value) {
    return new NewRecord(key, value);
  }

  /** Adds a header. */
  public NewRecord header(String key, String value) {
    headers.add(Arrays.asList(key, value));
    return this;
  }

  /** Adds a header. */
  public NewRecord header(String key, byte[] value) {
    headers.add(Arrays.asList(key, value));
    return this;
  }

  /** Sets the partition. By default it is the one that Kafka's producer chooses for the key, or 0. */
  public NewRecord partition(int partition) {
    params.put("partition", partition);
    return this;
  }

  /** Sets the timestamp. By default it is the broker's time. */
  public NewRecord timestamp(Instant timestamp) {
    params.put("timestamp_ms", timestamp.toEpochMilli());
    return this;
  }
}
