package barnabas.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParseException;
import com.google.gson.JsonParser;
import com.google.gson.JsonPrimitive;
import com.google.gson.JsonSerializer;
import com.google.gson.ToNumberPolicy;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.OutputStream;
import java.util.Base64;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.Stream;

/** This JVM's {@code barnabas test-server}, which exits with all its brokers when the JVM does. */
final class TestServer {
  static final Gson JSON =
      new GsonBuilder()
          .serializeNulls()
          .setObjectToNumberStrategy(ToNumberPolicy.LONG_OR_DOUBLE)
          .registerTypeAdapter(byte[].class, (JsonSerializer<byte[]>) (data, t, c) -> encode(data))
          .create();

  private static final String BYTES_KEY = "$base64";
  // The server cannot say which request a longer line was.
  private static final int LINE_BYTES_MAX = 256 << 20;
  private static final int STDERR_CHARS_MAX = 4096;

  private static TestServer shared;

  private final Process process;
  private final AtomicLong lastId = new AtomicLong();
  private final Map<Long, CompletableFuture<JsonObject>> pending = new ConcurrentHashMap<>();
  private final CompletableFuture<String> stderr = new CompletableFuture<>();
  private volatile BarnabasException exited;

  static synchronized TestServer shared() {
    if (shared == null || shared.exited != null) {
      shared = Relay.UPSTREAM == null ? new TestServer(Program.find()) : new TestServer();
    }
    return shared;
  }

  /** Uses the server of another copy of this library, through its {@link Relay}. */
  private TestServer() {
    process = null;
  }

  TestServer(String program) {
    try {
      process = new ProcessBuilder(program, "test-server").start();
    } catch (IOException e) {
      String hint = Program.repairHint(program).orElseGet(Program::installHint);
      throw new BarnabasException("ServerError", e.getMessage() + ". " + hint, e);
    }
    startDaemon(this::readErrors);
    startDaemon(() -> readResponses(program));
  }

  static Thread startDaemon(Runnable work) {
    Thread thread = new Thread(work, "barnabas-test-server");
    thread.setDaemon(true);
    thread.start();
    return thread;
  }

  private void readErrors() {
    StringBuilder tail = new StringBuilder();
    try (BufferedReader lines = process.errorReader(UTF_8)) {
      for (String line; (line = lines.readLine()) != null; ) {
        tail.append('\n').append(line).delete(0, Math.max(0, tail.length() - STDERR_CHARS_MAX));
      }
    } catch (IOException e) {
      tail.append('\n').append(e);
    }
    stderr.complete(tail.toString());
  }

  private void readResponses(String program) {
    IOException cause = null;
    try (BufferedReader lines = process.inputReader(UTF_8)) {
      for (String line; (line = lines.readLine()) != null; ) {
        deliver(line);
      }
    } catch (IOException e) {
      cause = e;
    }
    String output = stderr.completeOnTimeout("", 5, TimeUnit.SECONDS).join();
    String message = "`" + program + " test-server` has exited:" + output + Program.repairHint(program).orElse("");
    exited = new BarnabasException("ServerError", message, cause);
    pending.values().forEach(waiting -> waiting.completeExceptionally(exited));
  }

  private void deliver(String line) {
    try {
      if (JsonParser.parseString(line) instanceof JsonObject response
          && response.get("id") instanceof JsonPrimitive id
          && id.isNumber()) {
        CompletableFuture<JsonObject> waiting = pending.get(id.getAsLong());
        if (waiting != null) {
          waiting.complete(response);
        }
      }
    } catch (JsonParseException e) {
      // A wrapper script printed something.
    }
  }

  JsonElement call(String method, Map<String, ?> params) {
    try {
      JsonElement result = process == null ? Relay.call(method, params).get() : callProcess(method, params);
      OpenBrokers.noteCall(this, method, params, result);
      if (process != null && method.equals("start")) {
        ExplorationResult.guardExit();
      }
      return result;
    } catch (ExecutionException e) {
      String type = e.getCause() instanceof BarnabasException failure ? failure.type() : "ServerError";
      throw new BarnabasException(type, e.getCause().getMessage(), e.getCause().getCause());
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new BarnabasException("InterruptedError", method + " was interrupted", e);
    }
  }

  private JsonElement callProcess(String method, Map<String, ?> params)
      throws ExecutionException, InterruptedException {
    long id = lastId.incrementAndGet();
    Object request = Map.of("jsonrpc", "2.0", "id", id, "method", method, "params", params);
    CompletableFuture<JsonObject> waiting = new CompletableFuture<>();
    pending.put(id, waiting);
    try {
      if (exited != null) {
        waiting.completeExceptionally(exited);
      }
      send((JSON.toJson(request) + "\n").getBytes(UTF_8));
      JsonObject response = waiting.get();
      if (response.get("error") instanceof JsonObject error) {
        String type = error.getAsJsonObject("data").get("type").getAsString();
        throw new BarnabasException(type, method + ": " + error.get("message").getAsString(), null);
      }
      return response.get("result");
    } finally {
      pending.remove(id);
    }
  }

  private synchronized void send(byte[] line) {
    if (line.length >= LINE_BYTES_MAX) {
      throw new IllegalArgumentException("a request must be under " + LINE_BYTES_MAX + " bytes");
    }
    try {
      OutputStream input = process.getOutputStream();
      input.write(line);
      input.flush();
    } catch (IOException e) {
      // The server has exited, and readResponses says why.
    }
  }

  private static JsonElement encode(byte[] data) {
    JsonObject tagged = new JsonObject();
    tagged.addProperty(BYTES_KEY, Base64.getEncoder().encodeToString(data));
    return tagged;
  }

  static Stream<JsonElement> stream(JsonElement array) {
    return array.getAsJsonArray().asList().stream();
  }

  static byte[] decode(JsonElement data) {
    return data instanceof JsonObject tagged
        ? Base64.getDecoder().decode(tagged.get(BYTES_KEY).getAsString())
        : null;
  }
}
