import java.io.File;
import java.net.URL;
import java.net.URLClassLoader;
import java.util.Collection;

/**
 * Prints what brokers of Apache Kafka releases offer by default. Each argument is a folder of one release's jars.
 *
 * <p>Lines are "FOLDER api KEY OLDEST NEWEST" and "FOLDER feature NAME LOWEST HIGHEST DEFAULT". It uses reflection,
 * because the classes differ between releases.
 */
public final class ReleaseOracle {
  private final String name;
  private final ClassLoader loader;

  private ReleaseOracle(File folder) throws Exception {
    File[] jars = folder.listFiles();
    URL[] urls = new URL[jars.length];
    for (int i = 0; i < jars.length; i++) {
      urls[i] = jars[i].toURI().toURL();
    }
    name = folder.getName();
    loader = new URLClassLoader(urls, ClassLoader.getPlatformClassLoader());
  }

  public static void main(String[] folders) throws Exception {
    for (String folder : folders) {
      ReleaseOracle release = new ReleaseOracle(new File(folder));
      release.printApis();
      release.printFeatures();
    }
  }

  private void printApis() throws Exception {
    for (Object api : find("common.protocol.ApiKeys").getEnumConstants()) {
      Object type = api.getClass().getField("messageType").get(api);
      if (((Collection<?>) call(type, "listeners")).stream().noneMatch(one -> one.toString().endsWith("BROKER"))) {
        continue;
      }
      Object newest;
      try {
        newest = api.getClass().getMethod("latestVersion", boolean.class).invoke(api, false);
      } catch (NoSuchMethodException withoutUnstableVersions) {
        newest = call(api, "latestVersion");
      }
      print("api", api.getClass().getField("id").get(api), call(api, "oldestVersion"), newest);
    }
  }

  private void printFeatures() throws Exception {
    Class<?> metadata = find("server.common.MetadataVersion");
    if (metadata == null) {
      return;
    }
    Object latest = call(metadata, "latestProduction", "latest");
    Object lowest = constant(metadata, "MINIMUM_VERSION", "MINIMUM_KRAFT_VERSION");
    Object level = call(latest, "featureLevel");
    print("feature", "metadata.version", call(lowest, "featureLevel"), level, level);
    Class<?> features = find("server.common.Feature", "server.common.Features");
    if (features == null || !features.isEnum()) {
      return;
    }
    for (Object feature : (Collection<?>) constant(features, "PRODUCTION_FEATURES")) {
      Object byDefault = null;
      for (var method : features.getMethods()) {
        if (method.getName().matches("defaultLevel|defaultValue")) {
          byDefault = method.invoke(feature, latest);
        }
      }
      Object featureName = call(feature, "featureName");
      print("feature", featureName, call(feature, "minimumProduction"), call(feature, "latestProduction"), byDefault);
    }
  }

  /** Returns the first of these classes that the release has, or null. */
  private Class<?> find(String... names) {
    for (String one : names) {
      try {
        return loader.loadClass("org.apache.kafka." + one);
      } catch (ClassNotFoundException next) {
        continue;
      }
    }
    return null;
  }

  /** Calls the first of these methods that an object or a class has. */
  private static Object call(Object target, String... names) throws Exception {
    Class<?> type = target instanceof Class<?> given ? given : target.getClass();
    for (String one : names) {
      try {
        return type.getMethod(one).invoke(target);
      } catch (NoSuchMethodException next) {
        continue;
      }
    }
    throw new NoSuchMethodException(type + " " + String.join(", ", names));
  }

  private static Object constant(Class<?> type, String... names) throws Exception {
    for (String one : names) {
      try {
        return type.getField(one).get(null);
      } catch (NoSuchFieldException next) {
        continue;
      }
    }
    throw new NoSuchFieldException(type + " " + String.join(", ", names));
  }

  private void print(Object... words) {
    System.out.print(name);
    for (Object word : words) {
      System.out.print(" " + word);
    }
    System.out.println();
  }
}
