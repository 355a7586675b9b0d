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
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.extension.ExtensionConfigurationException;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.commons.support.ReflectionSupport;

/**
 * The attributes of one or more {@link Barnabas} annotations that differ from their defaults.
 *
 * <p>Annotations are merged from the farthest to the nearest: lists are joined, and a nearer value
 * overrides a farther one.
 */
record Options(Map<String, Object> given) {
  /** Returns the options of a test's method if it has an annotation, and else of its classes. */
  static Options of(ExtensionContext context) {
    List<Barnabas> own = context.getTestMethod().map(Options::annotations).orElse(List.of());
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
  static List<Barnabas> annotations(AnnotatedElement element) {
    List<Barnabas> found = new ArrayList<>();
    collect(element, found, new HashSet<>());
    return found;
  }

  private static void collect(AnnotatedElement element, List<Barnabas> found, Set<Object> visited) {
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
    Barnabas direct = element.getDeclaredAnnotation(Barnabas.class);
    if (direct != null) {
      found.add(direct);
    }
    if (!found.isEmpty() && element instanceof Class<?> type && type.isAnnotation()) {
      refuseAliases(type);
    }
  }

  private static void refuseAliases(Class<?> composed) {
    for (Method attribute : composed.getDeclaredMethods()) {
      String annotations = Arrays.toString(attribute.getDeclaredAnnotations());
      if (annotations.contains(".AliasFor(") && annotations.contains(Barnabas.class.getName() + ".")) {
        throw refusal("@AliasFor on %s is not supported; add a @Barnabas to the test's class", attribute);
      }
    }
  }

  private static Options merge(List<Barnabas> annotations) {
    Map<String, Object> given = new TreeMap<>();
    for (Barnabas annotation : annotations) {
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
    TestBroker.Builder builder = TestBroker.builder();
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
            case "topics", "config", "brokerConfig", "controllerConfig" -> {}
            case "partitions" -> builder.config("num.partitions", value);
            case "logDirs" -> builder.logDirs((int) value);
            case "seed" -> builder.seed(Path.of((String) value));
            case "kafkaVersion" -> builder.kafkaVersion((String) value);
            case "schemaRegistry" -> builder.schemaRegistry();
            case "waitTimeoutSeconds" -> builder.waitTimeout(Duration.ofSeconds((int) value));
            default -> builder.argument(attribute, value);
          }
        });
    return builder.start(this);
  }

  static ExtensionConfigurationException refusal(String format, Object... arguments) {
    return new ExtensionConfigurationException("@Barnabas: " + format.formatted(arguments));
  }

  @Override
  public String toString() {
    return given.toString();
  }
}
