package barnabas.junit;

import java.lang.reflect.Executable;
import java.util.Arrays;
import java.util.List;
import java.util.stream.Stream;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.commons.support.HierarchyTraversalMode;
import org.junit.platform.commons.support.ReflectionSupport;

/**
 * The one broker of a class that was written for spring-kafka-test and has no Spring context. Its tests
 * share data, as they did there.
 */
final class ClassBroker {
  static final String SPRING_TYPE = "org.springframework.kafka.test.EmbeddedKafkaBroker";
  private static final ExtensionContext.Namespace NAMESPACE =
      ExtensionContext.Namespace.create(ClassBroker.class);
  private static final String REPUBLISH = "republish";

  private ClassBroker() {}

  static boolean isNeeded(ExtensionContext context) {
    List<Class<?>> classes = Options.classes(context);
    return classes.stream().noneMatch(SpringTests::isSpringTest)
        && !SpringTests.contextOwnsBroker(context)
        && !SpringTests.hasSpringsBroker(classes)
        && (Options.of(classes).embedded() != null
            || classes.stream().flatMap(ClassBroker::executables).anyMatch(ClassBroker::takesSpringType));
  }

  private static Stream<Executable> executables(Class<?> type) {
    return Stream.concat(
        Arrays.stream(type.getDeclaredConstructors()),
        ReflectionSupport.findMethods(type, method -> true, HierarchyTraversalMode.TOP_DOWN).stream());
  }

  private static boolean takesSpringType(Executable executable) {
    return Arrays.stream(executable.getParameterTypes()).anyMatch(type -> type.getName().equals(SPRING_TYPE));
  }

  /** Returns the broker of a static field, or else of the class or an enclosing one with the same options. */
  static TestBroker of(ExtensionContext context) {
    if (context.getTestMethod().isPresent()) {
      return of(context.getParent().orElseThrow());
    }
    Options options = Options.of(context);
    return context
        .getStore(NAMESPACE)
        .getOrComputeIfAbsent(options, key -> start(options, context), Fields.Held.class)
        .broker();
  }

  private static Fields.Held start(Options options, ExtensionContext context) {
    TestBroker ofField =
        Options.classes(context).stream()
            .flatMap(type -> Fields.of(type, true).stream())
            .map(field -> Fields.read(field, null))
            .filter(broker -> broker != null && options.equals(broker.options))
            .findFirst()
            .orElse(null);
    TestBroker broker = ofField != null ? ofField : options.start();
    Runnable clearProperties = EmbeddedOptions.publish(broker);
    // A nested class replaces the system properties of its enclosing class, which needs them again afterwards.
    ExtensionContext.Store store = context.getStore(NAMESPACE);
    Runnable republishEnclosing = store.getOrDefault(REPUBLISH, Runnable.class, () -> {});
    store.put(REPUBLISH, (Runnable) () -> EmbeddedOptions.publish(broker));
    Runnable restoreCondition = SpringKafkaCondition.publish(() -> asSpringType(broker, context));
    return new Fields.Held(
        broker,
        () -> {
          restoreCondition.run();
          clearProperties.run();
          republishEnclosing.run();
          if (ofField == null) {
            broker.close();
          }
        });
  }

  /** Returns the class's broker as an EmbeddedKafkaBroker, which remembers the topics added through it. */
  static Object asSpringType(ExtensionContext context) {
    return asSpringType(of(context), context);
  }

  private static Object asSpringType(TestBroker broker, ExtensionContext context) {
    return context.getRoot().getStore(NAMESPACE).getOrComputeIfAbsent(broker, SpringEmbeddedKafka::of);
  }
}
