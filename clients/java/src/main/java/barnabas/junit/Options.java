package barnabas.junit;

import java.lang.annotation.Annotation;
import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.Method;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeMap;
import java.util.function.UnaryOperator;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.extension.ExtensionConfigurationException;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.commons.support.ReflectionSupport;

/**
 * The attributes of one or more {@link Barnabas} annotations that differ from their defaults.
 *
 * <p>Annotations are merged from the farthest to the nearest: lists are joined, and a nearer value
 * overrides a farther one. The nearest {@link EmbeddedKafka} counts as one attribute.
 */
record Options(Map<String, Object> given) {
  private static final List<Class<? extends Annotation>> KINDS = List.of(Barnabas.class, EmbeddedKafka.class);

  /** Returns the options of a test's method if it has an annotation, and else of its classes. */
  static Options of(ExtensionContext context) {
    List<Annotation> own = context.getTestMethod().map(Options::annotations).orElse(List.of());
    return own.isEmpty() ? of(classes(context)) : merge(own);
  }

  static Options of(List<Class<?>> outermostFirst) {
    return merge(outermostFirst.stream().flatMap(type -> annotations(type).stream()).toList());
  }

  /** Returns the class of a test after the classes in which it is nested. */
  static List<Class<?>> classes(ExtensionContext context) {
    List<Class<?>> classes = context.getParent().map(Options::classes).orElseGet(ArrayList::new);
    context.getTestClass().filter(type -> !classes.contains(type)).ifPresent(classes::add);
    return classes;
  }

  /** Returns the inherited, composed and direct annotations of a class or method, in that order. */
  static List<Annotation> annotations(AnnotatedElement element) {
    List<Annotation> found = new ArrayList<>();
    collect(element, found, new HashSet<>());
    return found;
  }

  private static void collect(AnnotatedElement element, List<Annotation> found, Set<Object> visited) {
    if (element == null || !visited.add(element)) {
      return;
    }
    if (element instanceof Class<?> type) {
      collect(type.getSuperclass(), found, visited);
      Arrays.stream(type.getInterfaces()).forEach(one -> collect(one, found, visited));
    }
    for (Annotation composed : element.getDeclaredAnnotations()) {
      collect(composed.annotationType(), found, visited);
    }
    for (var kind : KINDS) {
      found.addAll(List.of(element.getDeclaredAnnotationsByType(kind)));
    }
    if (!found.isEmpty() && element instanceof Class<?> type && type.isAnnotation() && type != EmbeddedKafka.class) {
      refuseAliases(type);
    }
  }

  private static void refuseAliases(Class<?> composed) {
    for (Method attribute : composed.getDeclaredMethods()) {
      String annotations = Arrays.toString(attribute.getDeclaredAnnotations());
      if (annotations.contains(".AliasFor(")
          && KINDS.stream().anyMatch(kind -> annotations.contains(kind.getName() + "."))) {
        throw refusal("@AliasFor on %s is not supported; add a @Barnabas to the test's class", attribute);
      }
    }
  }

  private static Options merge(List<Annotation> annotations) {
    Map<String, Object> given = new TreeMap<>();
    for (Annotation found : annotations) {
      if (!(found instanceof Barnabas annotation)) {
        given.put("embedded", found);
        continue;
      }
      if (!annotation.inherit()) {
        given.clear();
      }
      for (Method attribute : Barnabas.class.getDeclaredMethods()) {
        Object value = ReflectionSupport.invokeMethod(attribute, annotation);
        if (attribute.getName().equals("inherit") || Objects.deepEquals(value, attribute.getDefaultValue())) {
          continue;
        }
        if (value instanceof String[] entries) {
          List<Object> joined = new ArrayList<>(new Options(given).list(attribute.getName()));
          joined.removeAll(List.of(entries));
          joined.addAll(List.of(entries));
          value = joined;
        }
        given.put(attribute.getName(), value);
      }
    }
    return new Options(given);
  }

  private List<?> list(String attribute) {
    return (List<?>) given.getOrDefault(attribute, List.of());
  }

  /** Returns the annotation, or null. */
  EmbeddedKafka embedded() {
    return (EmbeddedKafka) given.get("embedded");
  }

  static String resolveTopic(String topic, UnaryOperator<String> resolver) {
    String resolved = resolver.apply(topic);
    if (resolved.contains("${")) {
      throw refusal(
          "cannot resolve the topic %s: that needs a Spring context with the property, and no static TestBroker",
          topic);
    }
    return resolved;
  }

  /** Returns these options with their placeholders resolved. */
  private Options resolve(UnaryOperator<String> resolver) {
    Map<String, Object> resolved = new TreeMap<>(given);
    resolved.put("topics", list("topics").stream().map(one -> resolveTopic((String) one, resolver)).toList());
    resolved.computeIfPresent("seed", (attribute, path) -> resolver.apply((String) path));
    // Spring would take a provider's ${file:path:key} for a property with a default.
    if (!toString().contains("config.providers")) {
      for (String attribute : List.of("config", "brokerConfig", "controllerConfig")) {
        resolved.put(attribute, list(attribute).stream().map(one -> resolver.apply((String) one)).toList());
      }
    }
    return new Options(resolved);
  }

  private List<Matcher> parse(String attribute, String pattern, String form) {
    List<Matcher> parsed = new ArrayList<>();
    for (Object text : list(attribute)) {
      Matcher parts = Pattern.compile(pattern, Pattern.DOTALL).matcher(text.toString());
      if (!parts.matches()) {
        throw refusal("%s has \"%s\", which is not %s", attribute, text, form);
      }
      parsed.add(parts);
    }
    return parsed;
  }

  TestBroker start() {
    return start(UnaryOperator.identity());
  }

  TestBroker start(UnaryOperator<String> resolver) {
    TestBroker.Builder builder = TestBroker.builder();
    if (embedded() != null) {
      EmbeddedOptions.apply(embedded(), resolver, builder);
    }
    resolve(resolver).applyTo(builder);
    return builder.start(this);
  }

  private void applyTo(TestBroker.Builder builder) {
    for (Matcher parts : parse("topics", "([^:]+)(?::(\\d{1,9}))?", "NAME or NAME:PARTITIONS")) {
      builder.topic(parts.group(1), parts.group(2) == null ? -1 : Integer.parseInt(parts.group(2)));
    }
    for (Matcher parts : parse("config", "([^=]+)=(.*)", "KEY=VALUE")) {
      if (parts.group(1).strip().equals("num.partitions") && given.containsKey("partitions")) {
        throw refusal("give either partitions or num.partitions");
      }
      builder.config(parts.group(1).strip(), parts.group(2));
    }
    for (Matcher parts : parse("brokerConfig", "(\\d{1,9}):([^=]+)=(.*)", "ID:KEY=VALUE")) {
      builder.brokerConfig(Integer.parseInt(parts.group(1)), parts.group(2).strip(), parts.group(3));
    }
    for (Matcher parts : parse("controllerConfig", "([^=]+)=(.*)", "KEY=VALUE")) {
      builder.controllerConfig(parts.group(1).strip(), parts.group(2));
    }
    given.forEach(
        (attribute, value) -> {
          switch (attribute) {
            case "embedded", "topics", "config", "brokerConfig", "controllerConfig" -> {}
            case "partitions" -> builder.config("num.partitions", value);
            case "logDirs" -> builder.logDirs((int) value);
            case "seed" -> builder.seed(Path.of((String) value));
            case "kafkaVersion" -> builder.kafkaVersion((String) value);
            case "mutualTls" -> builder.mutualTls();
            case "schemaRegistry" -> builder.schemaRegistry();
            case "waitTimeoutSeconds" -> builder.waitTimeout(Duration.ofSeconds((int) value));
            default -> builder.argument(attribute, value);
          }
        });
  }

  static ExtensionConfigurationException refusal(String format, Object... arguments) {
    return new ExtensionConfigurationException("@Barnabas: " + format.formatted(arguments));
  }

  @Override
  public String toString() {
    return given.toString();
  }
}
