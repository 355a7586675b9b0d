package barnabas.junit;

import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.platform.commons.support.AnnotationSupport;

/**
 * The test classes that Spring has passed to {@link SpringCustomizerFactory}.
 *
 * <p>This class does not refer to Spring's, so the extension loads without them.
 */
final class SpringTests {
  private static final String EXTENSION =
      "org/springframework/test/context/junit/jupiter/SpringExtension.class";
  private static final String EMBEDDED_EXTENSION =
      "org/springframework/kafka/test/condition/EmbeddedKafkaCondition.class";
  private static final Map<Class<?>, Boolean> CONTEXT_OWNS_BROKER = new ConcurrentHashMap<>();

  private SpringTests() {}

  static void add(Class<?> type, boolean contextOwnsBroker) {
    CONTEXT_OWNS_BROKER.put(type, contextOwnsBroker);
  }

  /** Returns whether Spring runs a class, also before Spring has seen it. */
  static boolean isSpringTest(Class<?> type) {
    return hasExtension(type, EXTENSION);
  }

  /** Returns whether a test has Spring's own EmbeddedKafka annotation, which resolves its parameters. */
  static boolean hasSpringsBroker(List<Class<?>> classes) {
    return classes.stream().anyMatch(type -> hasExtension(type, EMBEDDED_EXTENSION));
  }

  private static boolean hasExtension(Class<?> type, String resource) {
    return AnnotationSupport.findRepeatableAnnotations(type, ExtendWith.class).stream()
        .flatMap(annotation -> Arrays.stream(annotation.value()))
        .anyMatch(extension -> resource.equals(extension.getName().replace('.', '/') + ".class"));
  }

  /** Closes the cached contexts of a test's classes, outermost first, if Spring runs them. */
  static void discardContexts(List<Class<?>> classes) {
    classes.stream().dropWhile(type -> !isSpringTest(type)).forEach(type -> SpringCustomizer.discard(type));
  }

  static boolean contextOwnsBroker(ExtensionContext context) {
    return CONTEXT_OWNS_BROKER.getOrDefault(context.getRequiredTestClass(), false);
  }

  /** Returns whether Spring autowires a parameter. JUnit refuses one that two extensions claim. */
  static boolean resolves(ParameterContext parameter, ExtensionContext context) {
    // Spring may not have seen the class before it resolves the parameters of the constructor.
    return SpringTests.class.getClassLoader().getResource(EXTENSION) != null
        && SpringCustomizer.autowires(parameter, context);
  }
}
