package barnabas.junit;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.nio.file.LinkOption.NOFOLLOW_LINKS;

import java.io.ByteArrayInputStream;
import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.net.URL;
import java.nio.file.FileSystemException;
import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFilePermission;
import java.nio.file.attribute.PosixFilePermissions;
import java.security.GeneralSecurityException;
import java.security.MessageDigest;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Set;
import java.util.concurrent.locks.LockSupport;
import java.util.zip.GZIPInputStream;

/** Unpacks a bundle into the user's cache, by the steps in docs/reference/platforms.md. */
final class BundleCache {
  private static final long CLAIM_MS = 20_000;
  private static final long SCAN_MS = 10_000;
  private static final long POLL_MS = 50;
  private static final int BLOCK_BYTES = 512;
  private static final boolean IS_WINDOWS = System.getProperty("os.name").startsWith("Windows");

  private final String name;
  private final String sha256;
  private final Path folder;

  private BundleCache(Path cache, String name, String sha256) {
    this.name = name;
    this.sha256 = sha256;
    folder = cache.resolve("bundles").resolve(name + "-" + sha256.substring(0, 16)).toAbsolutePath();
  }

  private interface Location {
    Path find() throws IOException;
  }

  static Path program(String name, String sha256, URL archive) {
    String chosen = variable("BARNABAS_CACHE", "");
    List<Location> caches = new ArrayList<>();
    caches.add(chosen.isEmpty() ? BundleCache::userFolder : () -> Path.of(chosen));
    if (chosen.isEmpty() && !IS_WINDOWS) {
      caches.add(BundleCache::temporaryFolder);
    }
    String failures = "";
    IOException cause = null;
    for (Location cache : caches) {
      try {
        return new BundleCache(cache.find(), name, sha256).program(archive);
      } catch (IOException e) {
        failures += e.getMessage() + "; ";
        cause = e;
      }
    }
    String advice = "BARNABAS_CACHE chooses another folder, and BARNABAS_BIN another program.";
    throw new BarnabasException("ServerError", "cannot unpack the broker: " + failures + advice, cause);
  }

  private static Path userFolder() throws IOException {
    String chosen = variable("XDG_CACHE_HOME", IS_WINDOWS ? variable("LOCALAPPDATA", "") : "");
    if (!chosen.isEmpty()) {
      return Path.of(chosen, "barnabas");
    }
    Path home = Path.of(variable("HOME", System.getProperty("user.home")));
    if (!home.isAbsolute()) { // "?" for a user without an account
      throw new IOException("there is no home directory");
    }
    return home.resolve(System.getProperty("os.name").startsWith("Mac") ? "Library/Caches" : ".cache")
        .resolve("barnabas");
  }

  /** Anybody can create this name first, and could then choose the program. */
  private static Path temporaryFolder() throws IOException {
    Path parent = Path.of(variable("TMPDIR", "/tmp"));
    Set<PosixFilePermission> ownerOnly = PosixFilePermissions.fromString("rwx------");
    try {
      Path own = Files.createTempFile(parent, "barnabas-", ""); // Java cannot ask for its user's id
      Object user = Files.getAttribute(own, "unix:uid");
      Files.delete(own);
      Path folder = parent.resolve("barnabas-cache-" + Integer.toUnsignedString((int) user));
      Files.createDirectories(folder, PosixFilePermissions.asFileAttribute(ownerOnly));
      if (!Files.isDirectory(folder, NOFOLLOW_LINKS)
          || !user.equals(Files.getAttribute(folder, "unix:uid", NOFOLLOW_LINKS))
          || !ownerOnly.containsAll(Files.getPosixFilePermissions(folder, NOFOLLOW_LINKS))) {
        throw new IOException(folder + " is not this user's private folder");
      }
      return folder;
    } catch (FileSystemException e) { // whose message may be only a path
      throw new IOException(e.toString(), e);
    }
  }

  private static String variable(String name, String otherwise) {
    String value = System.getenv().getOrDefault(name, "");
    return value.isEmpty() ? otherwise : value;
  }

  private Path program(URL archive) throws IOException {
    try {
      if (!isComplete()) {
        install(archive);
      }
    } catch (IOException | GeneralSecurityException e) {
      if (!isComplete()) { // or another process was faster
        throw new IOException(folder + ": " + e, e);
      }
    }
    return folder.resolve(IS_WINDOWS ? "bin/barnabas.exe" : "bin/barnabas");
  }

  private static boolean canRun(Path file) {
    return IS_WINDOWS || Files.isExecutable(file);
  }

  private boolean isComplete() {
    try {
      for (String line : Files.readAllLines(folder.resolve("CONTENTS"))) {
        String[] fields = line.split(" ", 3);
        if (fields.length < 3) {
          return line.equals("end");
        }
        Path file = folder.resolve(fields[2]);
        if (!fields[1].equals(Long.toString(Files.size(file))) || fields[0].equals("x") && !canRun(file)) {
          return false;
        }
      }
      return false;
    } catch (IOException | InvalidPathException e) {
      return false;
    }
  }

  private void install(URL archive) throws IOException, GeneralSecurityException {
    Files.createDirectories(folder.getParent());
    File claim = new File(folder + ".claim");
    if (!claim.mkdir()) {
      while (!isComplete() && Math.abs(System.currentTimeMillis() - claim.lastModified()) < CLAIM_MS) {
        LockSupport.parkNanos(POLL_MS * 1_000_000);
      }
    }
    String prefix = folder.getFileName() + ".";
    Path partial = null;
    try {
      if (isComplete()) {
        return;
      }
      partial = Files.createTempDirectory(folder.getParent(), prefix);
      Path probe = Files.createFile(partial.resolve("probe"));
      probe.toFile().setExecutable(true);
      if (!canRun(probe)) {
        throw new IOException("its file system cannot run programs (noexec)");
      }
      unpack(archive, partial);
      if (Files.exists(folder) && !isComplete()) {
        Files.move(folder, partial.resolve("incomplete"));
      }
      publish(partial.resolve(name));
      for (File left : folder.getParent().toFile().listFiles((parent, one) -> one.startsWith(prefix))) {
        remove(left);
      }
    } finally {
      claim.delete();
      if (partial != null) {
        remove(partial.toFile());
      }
    }
  }

  /** Renames a directory. Windows refuses that while a virus scanner has one of its files open. */
  private void publish(Path unpacked) throws IOException {
    for (long leftMs = IS_WINDOWS ? SCAN_MS : 0; ; leftMs -= POLL_MS) {
      try {
        Files.move(unpacked, folder, StandardCopyOption.ATOMIC_MOVE);
        return;
      } catch (IOException e) {
        if (leftMs <= 0 || Files.exists(folder)) {
          throw e;
        }
      }
      LockSupport.parkNanos(POLL_MS * 1_000_000);
    }
  }

  /** Reads only what a release writes, which the checksum vouches for: ustar files and directories. */
  private void unpack(URL archive, Path target) throws IOException, GeneralSecurityException {
    byte[] packed;
    try (InputStream content = archive.openStream()) {
      packed = content.readAllBytes();
    }
    if (!HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(packed)).equals(sha256)) {
      throw new IOException(archive + " has the wrong checksum; download it again");
    }
    try (InputStream tar = new GZIPInputStream(new ByteArrayInputStream(packed), 1 << 16)) {
      for (byte[] header; (header = tar.readNBytes(BLOCK_BYTES))[0] != 0; ) {
        Path path = target.resolve(text(header, 345, 155)).resolve(text(header, 0, 100));
        int size = Integer.parseInt(text(header, 124, 12), 8);
        if (header[156] == '5') {
          Files.createDirectory(path);
          continue;
        }
        Files.write(path, tar.readNBytes(size));
        tar.skipNBytes(-size & (BLOCK_BYTES - 1));
        if ((Integer.parseInt(text(header, 100, 8), 8) & 1) != 0) {
          path.toFile().setExecutable(true, false);
        }
      }
    }
  }

  private static String text(byte[] header, int start, int length) {
    return new String(header, start, length, UTF_8).split("\0", -1)[0];
  }

  private static void remove(File file) {
    File[] children = Files.isSymbolicLink(file.toPath()) ? null : file.listFiles();
    for (File child : children == null ? new File[0] : children) {
      remove(child);
    }
    file.delete();
  }
}
