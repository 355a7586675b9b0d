package barnabas.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import com.google.gson.JsonSerializer;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.time.temporal.TemporalAccessor;
import java.time.temporal.TemporalAmount;
import java.util.HexFormat;
import java.util.Map;
import java.util.concurrent.Callable;

/** Calls a function whenever an exploration asks for a reading, until it is replaced or its broker closes. */
final class Observer extends Thread {
  private static final JsonSerializer<Object> AS_TEXT = (value, type, context) -> new JsonPrimitive(text(value));
  static final Gson JSON =
      new GsonBuilder()
          .serializeNulls()
          .setDateFormat("yyyy-MM-dd'T'HH:mm:ss.SSSXXX")
          .registerTypeAdapter(byte[].class, AS_TEXT)
          .registerTypeHierarchyAdapter(TemporalAccessor.class, AS_TEXT)
          .registerTypeHierarchyAdapter(TemporalAmount.class, AS_TEXT)
          .create();

  private final Node broker;
  private final int handle;
  private final Callable<?> function;

  private Observer(Node broker, int handle, Callable<?> function) {
    super("barnabas-observer");
    this.broker = broker;
    this.handle = handle;
    this.function = function;
    setDaemon(true);
  }

  /** Returns after the first reading, or at once outside an exploration. */
  static void register(Node broker, String name, Callable<?> function) {
    if (broker.send("observer.open", Map.of("name", name)) instanceof JsonObject opened) {
      new Observer(broker, opened.get("observer").getAsInt(), function).start();
      broker.send("observer.start", opened.asMap());
    }
  }

  static boolean isCurrentThread() {
    return currentThread() instanceof Observer;
  }

  @Override
  public void run() {
    Map<String, ?> params = Map.of("observer", handle);
    try {
      while (broker.send("observer.next", params).getAsBoolean()) {
        params = read();
      }
    } catch (BarnabasException e) {
      // The broker closed during a reading.
    }
  }

  private Map<String, ?> read() {
    try {
      return Map.of("observer", handle, "value", JSON.toJsonTree(function.call()));
    } catch (Exception | AssertionError | LinkageError | StackOverflowError e) { // entities may form a cycle
      return Map.of("observer", handle, "error", e.toString());
    }
  }

  private static String text(Object value) {
    if (!(value instanceof byte[] bytes)) {
      return value.toString();
    }
    try {
      return UTF_8.newDecoder().decode(ByteBuffer.wrap(bytes)).toString();
    } catch (CharacterCodingException e) {
      return HexFormat.of().formatHex(bytes);
    }
  }
}
