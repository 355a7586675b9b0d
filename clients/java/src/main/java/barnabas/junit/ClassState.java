package barnabas.junit;

import java.lang.annotation.Annotation;
import java.lang.reflect.Field;
import java.util.Arrays;
import java.util.List;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.TestMethodOrder;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.Extension;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.commons.support.AnnotationSupport;
import org.junit.platform.commons.support.HierarchyTraversalMode;
import org.junit.platform.commons.support.ModifierSupport;
import org.junit.platform.commons.support.ReflectionSupport;

/** Finds what the tests of a class share, and a rerun could stop or change. It loads without Testcontainers. */
final class ClassState {
  private static final String STARTABLE = "org.testcontainers.lifecycle.Startable";
  private static final String CONTAINER = "org.testcontainers.junit.jupiter.Container";

  private ClassState() {}

  /** Returns whether later tests of the class may rely on its set-up or on this test's Spring context. */
  static boolean isShared(ExtensionContext test) {
    for (ExtensionContext context = test; context != null; context = context.getParent().orElse(null)) {
      if (context.getTestInstanceLifecycle().orElse(null) == TestInstance.Lifecycle.PER_CLASS) {
        return true;
      }
    }
    return Options.classes(test).stream().anyMatch(ClassState::hasSetUp);
  }

  private static boolean hasSetUp(Class<?> type) {
    return AnnotationSupport.isAnnotated(type, TestMethodOrder.class)
        || hasMethod(type, BeforeAll.class)
        || hasMethod(type, AfterAll.class)
        || staticFields(type).map(Field::getType).anyMatch(ClassState::hasLifecycle)
        || AnnotationSupport.findRepeatableAnnotations(type, ExtendWith.class).stream()
            .flatMap(annotation -> Arrays.stream(annotation.value()))
            .anyMatch(ClassState::setsUpClass);
  }

  private static boolean hasMethod(Class<?> type, Class<? extends Annotation> annotation) {
    return !AnnotationSupport.findAnnotatedMethods(type, annotation, HierarchyTraversalMode.TOP_DOWN).isEmpty();
  }

  private static boolean hasLifecycle(Class<?> type) {
    return isContainer(type) || Extension.class.isAssignableFrom(type);
  }

  private static boolean setsUpClass(Class<?> extension) {
    if (extension.getPackageName().equals("barnabas.junit") || extension.getSimpleName().equals("SpringExtension")) {
      return false; // each rerun has its own brokers and context
    }
    return BeforeAllCallback.class.isAssignableFrom(extension) || AfterAllCallback.class.isAssignableFrom(extension);
  }

  /** Returns whether a static field has a running container that outlives its class. */
  static boolean hasSingleton(List<Class<?>> classes) {
    return runningContainers(classes).anyMatch(field -> !isStoppedByJUnit(field));
  }

  static boolean hasRunningContainer(List<Class<?>> classes) {
    return runningContainers(classes).findAny().isPresent();
  }

  private static boolean isStoppedByJUnit(Field field) {
    return Arrays.stream(field.getAnnotations())
        .anyMatch(annotation -> annotation.annotationType().getName().equals(CONTAINER));
  }

  private static Stream<Field> runningContainers(List<Class<?>> classes) {
    return classes.stream()
        .flatMap(ClassState::staticFields)
        .filter(field -> isContainer(field.getType()) && isRunning(field));
  }

  private static boolean isRunning(Field field) {
    Object container = ReflectionSupport.tryToReadFieldValue(field, null).toOptional().orElse(null);
    if (container == null) {
      return false;
    }
    return ReflectionSupport.findMethod(container.getClass(), "isRunning")
        .map(method -> Boolean.TRUE.equals(ReflectionSupport.invokeMethod(method, container)))
        .orElse(true);
  }

  private static boolean isContainer(Class<?> type) {
    return type != null
        && (type.getName().equals(STARTABLE)
            || isContainer(type.getSuperclass())
            || Arrays.stream(type.getInterfaces()).anyMatch(ClassState::isContainer));
  }

  static Stream<Field> staticFields(Class<?> type) {
    return ReflectionSupport.findFields(type, ModifierSupport::isStatic, HierarchyTraversalMode.TOP_DOWN).stream();
  }
}
