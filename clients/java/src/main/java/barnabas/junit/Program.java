package barnabas.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.JsonObject;
import java.io.IOException;
import java.io.InputStream;
import java.net.URL;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Locale;
import java.util.Optional;
import java.util.regex.Pattern;

/**
 * Chooses the program {@code barnabas}: the one in BARNABAS_BIN, else this library's bundle, else the one on
 * the PATH. A release lists its bundles in bundles.json; in a clone that list is empty.
 */
final class Program {
  private static final String RESOURCES = "/META-INF/barnabas/";
  private static final JsonObject RELEASE = readRelease();
  private static final String VERSION = RELEASE.get("version").getAsString();

  private Program() {}

  static String find() {
    String chosen = System.getenv().getOrDefault("BARNABAS_BIN", "");
    if (!chosen.isEmpty()) {
      return chosen;
    }
    String platform = platform();
    String name = "barnabas-" + VERSION + "-" + platform;
    URL archive = Program.class.getResource(RESOURCES + name + ".tar.gz");
    if (!RELEASE.getAsJsonObject("sha256").has(platform)) {
      return "barnabas";
    }
    if (archive == null) {
      Output.warn("the bundle is missing, so the PATH's barnabas runs. " + installHint());
      return "barnabas";
    }
    String sha256 = RELEASE.getAsJsonObject("sha256").get(platform).getAsString();
    return BundleCache.program(name, sha256, archive).toString();
  }

  /** Says how to repair a program that is in the cache. */
  static Optional<String> repairHint(String program) {
    return Pattern.compile("(.*[/\\\\]bundles[/\\\\]barnabas-[^/\\\\]+)[/\\\\]bin[/\\\\]")
        .matcher(program)
        .results()
        .findFirst()
        .map(found -> "\nIf the bundle is damaged, delete " + found.group(1) + " to have it unpacked again.")
        .map(hint -> hint + " If programs may not run there, set BARNABAS_CACHE to another folder.");
  }

  /** Says how to get the program on this platform. */
  static String installHint() {
    String platform = platform();
    String orElse = " and put barnabas on the PATH, or set BARNABAS_BIN to the program's path.";
    if (VERSION.isEmpty()) {
      return "Install Barnabas with `pipx install PATH_OF_ITS_CLONE`" + orElse;
    }
    if (RELEASE.getAsJsonObject("sha256").has(platform)) {
      return "Add the test dependency barnabas:barnabas-bundle-%s:%s and leave BARNABAS_BIN unset,"
              .formatted(platform, VERSION)
          + " or set it to the program's path.";
    }
    String file =
        platform.matches("musl-(x86_64|aarch64)")
            ? platform.replace("musl-", "-cp314-abi3-musllinux_1_2_") + ".whl"
            : ".tar.gz";
    return "There is no bundle for %s. In the release's folder, run `pipx install './barnabas-%s%s[web,registry,testing]'`"
            .formatted(platform, VERSION, file)
        + orElse;
  }

  private static String platform() {
    String os = System.getProperty("os.name").toLowerCase(Locale.ROOT).split(" ")[0];
    String arch = System.getProperty("os.arch").replace("amd64", "x86_64");
    if (os.equals("linux") && Files.exists(Path.of("/lib/ld-musl-" + arch + ".so.1"))) {
      // Debian can have musl beside glibc, and Alpine a stand-in for glibc's loader.
      boolean hasGlibc = Files.exists(Path.of("/etc/ld.so.conf"));
      os = hasGlibc ? os : "musl";
    }
    return (os.equals("mac") ? "macos" : os) + "-" + arch;
  }

  private static JsonObject readRelease() {
    try (InputStream content = Program.class.getResourceAsStream(RESOURCES + "bundles.json")) {
      return TestServer.JSON.fromJson(new String(content.readAllBytes(), UTF_8), JsonObject.class);
    } catch (IOException e) {
      throw new BarnabasException("ServerError", "cannot read bundles.json: " + e, e);
    }
  }
}
