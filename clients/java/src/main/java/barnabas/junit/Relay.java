package barnabas.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.StandardProtocolFamily;
import java.net.UnixDomainSocketAddress;
import java.nio.channels.Channels;
import java.nio.channels.ServerSocketChannel;
import java.nio.channels.SocketChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/**
 * Lends this JVM's test server to other copies of the library while exploring: those in a {@link ForkedRerun}, and
 * those in another class loader, as under Quarkus. Each call is one connection to a socket in a private folder.
 */
final class Relay {
  static final String PROPERTY = "barnabas.relay";
  private static final int TMPDIR_CHARS_MAX = 60; // a socket's whole path has about 100 bytes at most

  /** The relay that this copy of the library uses in place of a test server, or null. */
  static final String UPSTREAM = System.getProperty(PROPERTY);

  private static Path socket;

  private Relay() {}

  /** Starts serving, if that has not begun, and returns the socket's path. */
  static synchronized Path open() {
    if (socket != null) {
      return socket;
    }
    try {
      Path temporary = Path.of(System.getProperty("java.io.tmpdir")).toAbsolutePath();
      if (temporary.toString().length() > TMPDIR_CHARS_MAX && Files.isWritable(Path.of("/tmp"))) {
        temporary = Path.of("/tmp");
      }
      Path folder = Files.createTempDirectory(temporary, "barnabas");
      Path path = folder.resolve("relay");
      folder.toFile().deleteOnExit();
      path.toFile().deleteOnExit();
      var listener = ServerSocketChannel.open(StandardProtocolFamily.UNIX).bind(UnixDomainSocketAddress.of(path));
      TestServer.startDaemon(() -> accept(listener));
      socket = path;
    } catch (IOException e) {
      throw new UncheckedIOException("exploration cannot open a socket in java.io.tmpdir", e);
    }
    System.setProperty(PROPERTY, socket.toString());
    return socket;
  }

  private static void accept(ServerSocketChannel listener) {
    try (listener) {
      while (true) {
        SocketChannel caller = listener.accept();
        TestServer.startDaemon(() -> serve(caller));
      }
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  private static void serve(SocketChannel caller) {
    try (caller) {
      JsonObject request = read(caller);
      try {
        Map<String, JsonElement> params = request.getAsJsonObject("params").asMap();
        write(caller, Map.of("result", TestServer.shared().call(request.get("method").getAsString(), params)));
      } catch (BarnabasException e) {
        write(caller, Map.of("type", e.type(), "message", e.getMessage()));
      }
    } catch (IOException e) {
      // The caller has exited.
    }
  }

  /** Calls the upstream relay, on another thread because an interrupt would close the channel. */
  static CompletableFuture<JsonElement> call(String method, Map<String, ?> params) {
    return CompletableFuture.supplyAsync(() -> exchange(method, params), TestServer::startDaemon);
  }

  private static JsonElement exchange(String method, Map<String, ?> params) {
    try (SocketChannel relay = SocketChannel.open(UnixDomainSocketAddress.of(UPSTREAM))) {
      write(relay, Map.of("method", method, "params", params));
      JsonObject response = read(relay);
      if (!response.has("result")) {
        throw new BarnabasException(response.get("type").getAsString(), response.get("message").getAsString(), null);
      }
      return response.get("result");
    } catch (IOException e) {
      throw new BarnabasException("ServerError", "the exploring JVM has exited", e);
    }
  }

  private static JsonObject read(SocketChannel peer) throws IOException {
    String text = new String(Channels.newInputStream(peer).readAllBytes(), UTF_8);
    if (!text.endsWith("\n")) {
      throw new IOException("the message is incomplete");
    }
    return JsonParser.parseString(text).getAsJsonObject();
  }

  private static void write(SocketChannel peer, Object message) throws IOException {
    Channels.newOutputStream(peer).write((TestServer.JSON.toJson(message) + "\n").getBytes(UTF_8));
    peer.shutdownOutput();
  }
}
