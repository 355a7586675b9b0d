package barnabas.junit;

import java.lang.reflect.Field;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.extension.ExtensionConfigurationException;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.commons.support.HierarchyTraversalMode;
import org.junit.platform.commons.support.ModifierSupport;
import org.junit.platform.commons.support.ReflectionSupport;

/** Finds and sets the {@link TestBroker} fields of test classes. */
final class Fields {
  private static final ExtensionContext.Namespace NAMESPACE =
      ExtensionContext.Namespace.create(Fields.class);

  /** JUnit closes what its store holds: through CloseableResource before 5.13. */
  @SuppressWarnings("deprecation")
  record Held(TestBroker broker, Runnable end)
      implements AutoCloseable, ExtensionContext.Store.CloseableResource {
    @Override
    public void close() {
      end.run();
    }
  }

  private Fields() {}

  /** Gives each static field of a test's class a broker with its options, unless the test set it. */
  static void injectStatic(ExtensionContext context) {
    if (context.getTestMethod().isPresent()) {
      injectStatic(context.getParent().orElseThrow());
      return;
    }
    Options options = Options.of(context);
    for (Field field : of(context.getRequiredTestClass(), true)) {
      synchronized (field.getDeclaringClass()) {
        TestBroker current = read(field, null);
        if (current == null || current.options != null) {
          Object key = List.of(field, context.getUniqueId());
          context.getStore(NAMESPACE).getOrComputeIfAbsent(key, k -> use(field, options, context));
        }
      }
    }
  }

  private static Held use(Field field, Options options, ExtensionContext context) {
    TestBroker current = read(field, null);
    if (current != null && current.classesInProgress.get() > 0 && !current.options.equals(options)) {
      throw Options.refusal(
          "cannot apply %s to %s, which another running class uses with %s", options, field, current.options);
    }
    // The broker stays if subclasses share the field, or Spring caches a context that uses it.
    Class<?> type = context.getRequiredTestClass();
    boolean stays = field.getDeclaringClass() != type || SpringTests.isSpringTest(type);
    ExtensionContext.Store owner = (stays ? context.getRoot() : context).getStore(NAMESPACE);
    Held started = owner.get(List.of(field, options), Held.class);
    if (started == null) {
      TestBroker broker = options.start();
      started = new Held(broker, () -> remove(field, broker));
      owner.put(List.of(field, options), started);
    }
    write(field, null, started.broker);
    AtomicInteger users = started.broker.classesInProgress;
    users.incrementAndGet();
    return new Held(started.broker, users::decrementAndGet);
  }

  private static void remove(Field field, TestBroker broker) {
    synchronized (field.getDeclaringClass()) {
      if (read(field, null) == broker) {
        write(field, null, null);
      }
    }
    broker.close();
  }

  static List<Field> of(Class<?> type, boolean isStatic) {
    return ReflectionSupport.findFields(
        type,
        field -> field.getType() == TestBroker.class && ModifierSupport.isStatic(field) == isStatic,
        HierarchyTraversalMode.TOP_DOWN);
  }

  static TestBroker read(Field field, Object instance) {
    return (TestBroker)
        ReflectionSupport.tryToReadFieldValue(field, instance).getOrThrow(IllegalStateException::new);
  }

  static void write(Field field, Object instance, Object value) {
    try {
      field.setAccessible(true);
      field.set(instance, value);
    } catch (IllegalAccessException e) {
      throw new ExtensionConfigurationException("@Barnabas cannot set " + field, e);
    }
  }
}
