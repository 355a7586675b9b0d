package barnabas.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.time.Instant;
import java.util.List;

/** A record as it is stored. Its key, value and header values may be null. */
public record KafkaRecord(
    int partition, long offset, Instant timestamp, byte[] key, byte[] value, List<Header> headers) {

  /** A header of a record. */
  public record Header(String key, byte[] value) {
    /** Returns the value as UTF-8 text, or null. */
    public String valueAsString() {
      return text(value);
    }

    @Override
    public String toString() {
      return key + "=" + valueAsString();
    }
  }

  /** Returns the key as UTF-8 text, or null. */
  public String keyAsString() {
    return text(key);
  }

  /** Returns the value as UTF-8 text, or null. */
  public String valueAsString() {
    return text(value);
  }

  @Override
  public String toString() {
    return "partition %d offset %d: %s=%s %s"
        .formatted(partition, offset, keyAsString(), valueAsString(), headers);
  }

  private static String text(byte[] data) {
    return data == null ? null : new String(data, UTF_8);
  }

  static KafkaRecord of(JsonElement json) {
    JsonObject fields = json.getAsJsonObject();
    return new KafkaRecord(
        fields.get("partition").getAsInt(),
        fields.get("offset").getAsLong(),
        Instant.ofEpochMilli(fields.get("timestamp_ms").getAsLong()),
        TestServer.decode(fields.get("key")),
        TestServer.decode(fields.get("value")),
        TestServer.stream(fields.get("headers"))
            .map(pair -> header(pair.getAsJsonArray()))
            .toList());
  }

  private static Header header(JsonArray pair) {
    return new Header(pair.get(0).getAsString(), TestServer.decode(pair.get(1)));
  }
}
