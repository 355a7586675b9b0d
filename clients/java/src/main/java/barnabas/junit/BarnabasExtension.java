package barnabas.junit;

import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.AfterTestExecutionCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionConfigurationException;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.LifecycleMethodExecutionExceptionHandler;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolutionException;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.jupiter.api.extension.TestExecutionExceptionHandler;
import org.junit.jupiter.api.extension.TestInstanceFactoryContext;
import org.junit.jupiter.api.extension.TestInstancePreConstructCallback;
import org.junit.platform.commons.support.AnnotationSupport;
import org.junit.platform.commons.support.HierarchyTraversalMode;
import org.junit.platform.commons.support.ModifierSupport;
import org.junit.platform.commons.support.ReflectionSupport;
import org.opentest4j.TestAbortedException;

/** Implements {@link Barnabas}. */
final class BarnabasExtension
    implements BeforeAllCallback,
        TestInstancePreConstructCallback,
        BeforeEachCallback,
        ParameterResolver,
        TestExecutionExceptionHandler,
        LifecycleMethodExecutionExceptionHandler,
        AfterTestExecutionCallback,
        AfterEachCallback {

  private static final ExtensionContext.Namespace NAMESPACE =
      ExtensionContext.Namespace.create(BarnabasExtension.class);

  /** JUnit closes what its store holds: through CloseableResource before 5.13. */
  @SuppressWarnings("deprecation")
  private record Injected(Field field, TestBroker broker)
      implements AutoCloseable, ExtensionContext.Store.CloseableResource {
    @Override
    public void close() {
      write(field, null, null);
      broker.close();
    }
  }

  /** Shown below the test's own exception, without a stack trace. */
  private static final class Report extends Exception {
    private static final long serialVersionUID = 1L;

    Report(String text) {
      super(text, null, false, false);
    }
  }

  @Override
  public void beforeAll(ExtensionContext context) {
    injectStaticFields(context.getRequiredTestClass(), context);
  }

  // With one instance per class, Spring loads its context before beforeAll.
  @Override
  public void preConstructTestInstance(TestInstanceFactoryContext instance, ExtensionContext context) {
    injectStaticFields(instance.getTestClass(), context);
  }

  private static void injectStaticFields(Class<?> type, ExtensionContext context) {
    for (Field field : fields(type, true)) {
      synchronized (field.getDeclaringClass()) {
        if (read(field) == null) {
          // Subclasses share a field, and Spring shares their context, so that broker stays.
          boolean inherited = field.getDeclaringClass() != type;
          Barnabas options =
              AnnotationSupport.findAnnotation(field.getDeclaringClass(), Barnabas.class)
                  .orElseGet(() -> options(context));
          TestBroker broker = start(options);
          write(field, null, broker);
          ExtensionContext owner = inherited ? context.getRoot() : context;
          owner.getStore(NAMESPACE).put(field, new Injected(field, broker));
        }
      }
    }
  }

  @Override
  public void beforeEach(ExtensionContext context) {
    shared(context).forEach(broker -> broker.send("clear_report", Map.of()));
    for (Object instance : context.getRequiredTestInstances().getAllInstances()) {
      for (Field field : fields(instance.getClass(), false)) {
        if (ModifierSupport.isNotFinal(field)) {
          write(field, instance, own(context));
        }
      }
    }
  }

  @Override
  public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
    return parameter.getParameter().getType() == TestBroker.class;
  }

  @Override
  public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
    if (context.getTestMethod().isEmpty() || !(parameter.getDeclaringExecutable() instanceof Method)) {
      throw new ParameterResolutionException(
          "A constructor, @BeforeAll or @AfterAll cannot take a TestBroker; use a static field");
    }
    return own(context);
  }

  @Override
  public void handleTestExecutionException(ExtensionContext context, Throwable failure) throws Throwable {
    throw withReports(context, failure);
  }

  @Override
  public void handleBeforeEachMethodExecutionException(ExtensionContext context, Throwable failure)
      throws Throwable {
    throw withReports(context, failure);
  }

  @Override
  public void handleAfterEachMethodExecutionException(ExtensionContext context, Throwable failure)
      throws Throwable {
    throw withReports(context, failure);
  }

  // Before the AfterEach methods, whose clients need a working broker to close.
  @Override
  public void afterTestExecution(ExtensionContext context) {
    shared(context).forEach(TestBroker::recover);
  }

  @Override
  public void afterEach(ExtensionContext context) {
    TestBroker own = context.getStore(NAMESPACE).remove(context.getUniqueId(), TestBroker.class);
    if (own != null) {
      own.close();
    }
    if (context.getExecutionException().isPresent()) { // a failed BeforeEach skips afterTestExecution
      shared(context).forEach(TestBroker::recover);
    }
  }

  private static Throwable withReports(ExtensionContext context, Throwable failure) {
    if (failure instanceof TestAbortedException) {
      return failure;
    }
    List<TestBroker> brokers = shared(context);
    TestBroker own = context.getStore(NAMESPACE).get(context.getUniqueId(), TestBroker.class);
    if (own != null) {
      brokers.add(0, own);
    }
    boolean interrupted = Thread.interrupted();
    for (TestBroker broker : brokers) {
      try {
        failure.addSuppressed(new Report("\n" + broker.report()));
      } catch (BarnabasException e) {
        failure.addSuppressed(e);
      }
    }
    if (interrupted) {
      Thread.currentThread().interrupt();
    }
    return failure;
  }

  private static TestBroker own(ExtensionContext context) {
    return context
        .getStore(NAMESPACE)
        .getOrComputeIfAbsent(context.getUniqueId(), id -> start(options(context)), TestBroker.class);
  }

  private static List<TestBroker> shared(ExtensionContext context) {
    List<TestBroker> brokers = new ArrayList<>();
    for (Object instance : context.getRequiredTestInstances().getAllInstances()) {
      for (Field field : fields(instance.getClass(), true)) {
        TestBroker broker = read(field);
        if (broker != null && !broker.isClosed() && !brokers.contains(broker)) {
          brokers.add(broker);
        }
      }
    }
    return brokers;
  }

  private static Barnabas options(ExtensionContext context) {
    return AnnotationSupport.findAnnotation(context.getElement(), Barnabas.class)
        .orElseGet(() -> options(context.getParent().orElseThrow()));
  }

  private static TestBroker start(Barnabas options) {
    TestBroker.Builder builder =
        TestBroker.builder()
            .argument("strict", options.strict())
            .argument("schema_registry", options.schemaRegistry())
            .waitTimeout(Duration.ofSeconds(options.waitTimeoutSeconds()));
    for (String topic : options.topics()) {
      Matcher parts = parse("topics", topic, "([^:]+)(?::(\\d{1,9}))?", "NAME or NAME:PARTITIONS");
      builder.topic(parts.group(1), parts.group(2) == null ? -1 : Integer.parseInt(parts.group(2)));
    }
    for (String setting : options.config()) {
      Matcher parts = parse("config", setting, "([^=]+)=(.*)", "KEY=VALUE");
      builder.config(parts.group(1).strip(), parts.group(2));
    }
    for (String setting : options.brokerConfig()) {
      Matcher parts = parse("brokerConfig", setting, "(\\d{1,9}):([^=]+)=(.*)", "ID:KEY=VALUE");
      builder.brokerConfig(Integer.parseInt(parts.group(1)), parts.group(2).strip(), parts.group(3));
    }
    if (options.brokers() != 0) {
      builder.brokers(options.brokers());
    }
    if (!options.security().isEmpty()) {
      builder.security(options.security());
    }
    if (!options.seed().isEmpty()) {
      builder.seed(Path.of(options.seed()));
    }
    return builder.start();
  }

  private static Matcher parse(String attribute, String text, String pattern, String form) {
    Matcher parts = Pattern.compile(pattern, Pattern.DOTALL).matcher(text);
    if (!parts.matches()) {
      throw new ExtensionConfigurationException(
          "@Barnabas: %s has \"%s\", which is not %s".formatted(attribute, text, form));
    }
    return parts;
  }

  private static List<Field> fields(Class<?> type, boolean isStatic) {
    return ReflectionSupport.findFields(
        type,
        field -> field.getType() == TestBroker.class && ModifierSupport.isStatic(field) == isStatic,
        HierarchyTraversalMode.TOP_DOWN);
  }

  private static TestBroker read(Field field) {
    return (TestBroker)
        ReflectionSupport.tryToReadFieldValue(field, null).getOrThrow(IllegalStateException::new);
  }

  private static void write(Field field, Object instance, TestBroker broker) {
    try {
      field.setAccessible(true);
      field.set(instance, broker);
    } catch (IllegalAccessException e) {
      throw new ExtensionConfigurationException("@Barnabas cannot set " + field, e);
    }
  }
}
