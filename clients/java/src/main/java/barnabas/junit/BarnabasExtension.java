package barnabas.junit;

import java.lang.reflect.Constructor;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.function.BiConsumer;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.AfterTestExecutionCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.BeforeTestExecutionCallback;
import org.junit.jupiter.api.extension.DynamicTestInvocationContext;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.InvocationInterceptor;
import org.junit.jupiter.api.extension.LifecycleMethodExecutionExceptionHandler;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolutionException;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.jupiter.api.extension.ReflectiveInvocationContext;
import org.junit.jupiter.api.extension.TestExecutionExceptionHandler;
import org.junit.jupiter.api.extension.TestInstances;
import org.junit.platform.commons.support.AnnotationSupport;
import org.junit.platform.commons.support.HierarchyTraversalMode;
import org.junit.platform.commons.support.ModifierSupport;
import org.junit.platform.commons.support.ReflectionSupport;
import org.opentest4j.TestAbortedException;

/**
 * Implements {@link Barnabas}, with nothing newer than JUnit 5.8.
 *
 * <p>A test's own broker is fresh and ends with it. All others are shared: those of static fields,
 * of fields that the test set itself, of a Spring context, and a {@link ClassBroker}.
 */
final class BarnabasExtension
    implements BeforeAllCallback,
        InvocationInterceptor,
        BeforeEachCallback,
        BeforeTestExecutionCallback,
        ParameterResolver,
        TestExecutionExceptionHandler,
        LifecycleMethodExecutionExceptionHandler,
        AfterTestExecutionCallback,
        AfterEachCallback {

  private static final ExtensionContext.Namespace NAMESPACE =
      ExtensionContext.Namespace.create(BarnabasExtension.class);

  /** Keeps JUnit from closing a stored broker, which is Spring's or the class's to close. */
  private record Borrowed(TestBroker broker) {}

  @Override
  public void beforeAll(ExtensionContext context) {
    for (var kind : List.of(BeforeAll.class, BeforeEach.class, AfterEach.class, AfterAll.class)) {
      for (Method method : methods(context.getRequiredTestClass())) {
        if (AnnotationSupport.isAnnotated(method, kind) && !Options.annotations(method).isEmpty()) {
          throw Options.refusal("it has no effect on %s; put it on the class or on a test", method);
        }
      }
    }
    prepareClass(context);
  }

  static boolean appliesTo(ExtensionContext test) {
    return Stream.concat(Options.classes(test).stream(), Stream.of(test.getRequiredTestMethod()))
        .anyMatch(element -> !Options.annotations(element).isEmpty());
  }

  private static void prepareClass(ExtensionContext context) {
    Fields.injectStatic(context);
    if (ClassBroker.isNeeded(context)) {
      ClassBroker.of(context);
    }
  }

  /** Returns whether parameters and instance fields get a broker that outlives the test. */
  private static boolean hasCommonBroker(ExtensionContext context) {
    return SpringTests.contextOwnsBroker(context) || ClassBroker.isNeeded(context);
  }

  // With one instance per class, the constructor runs and Spring loads its context before beforeAll.
  @Override
  public <T> T interceptTestClassConstructor(
      Invocation<T> invocation, ReflectiveInvocationContext<Constructor<T>> call, ExtensionContext context)
      throws Throwable {
    prepareClass(context);
    return invocation.proceed();
  }

  @Override
  public void beforeEach(ExtensionContext context) {
    injectInstanceFields(context);
    shared(context).forEach(broker -> broker.send("clear_report", Map.of()));
  }

  // Again, because Spring's beforeEach may come after ours and replace a dirty context.
  @Override
  public void interceptBeforeEachMethod(
      Invocation<Void> invocation, ReflectiveInvocationContext<Method> call, ExtensionContext context)
      throws Throwable {
    injectInstanceFields(context);
    invocation.proceed();
  }

  @Override
  public void beforeTestExecution(ExtensionContext context) {
    injectInstanceFields(context);
    checkOptionsApply(context);
  }

  private static void injectInstanceFields(ExtensionContext context) {
    if (hasCommonBroker(context)) {
      provided(context);
    }
    eachInstanceField(
        context,
        (field, instance) -> {
          TestBroker current = Fields.read(field, instance);
          boolean isOfAnotherTest = current != null && current.isOwnedByATest;
          if (ModifierSupport.isNotFinal(field)
              && (current == null || current.isClosed() || isOfAnotherTest)) {
            Fields.write(field, instance, provided(context));
          }
        });
  }

  private static void eachInstanceField(ExtensionContext context, BiConsumer<Field, Object> action) {
    for (Object instance : context.getTestInstances().map(TestInstances::getAllInstances).orElse(List.of())) {
      Fields.of(instance.getClass(), false).forEach(field -> action.accept(field, instance));
    }
  }

  /** Refuses to run a test whose annotation has options that none of its brokers has. */
  private static void checkOptionsApply(ExtensionContext context) {
    Options options = Options.of(context);
    Method test = context.getRequiredTestMethod();
    boolean isOnMethod = !Options.annotations(test).isEmpty();
    boolean isCommon = hasCommonBroker(context);
    if (!isCommon && (own(context) != null || takesBroker(test))) {
      Set<String> replaced = new TreeSet<>(Options.of(Options.classes(context)).given().keySet());
      replaced.removeAll(options.given().keySet());
      replaced.removeAll(Set.of("topics", "waitTimeoutSeconds"));
      if (!replaced.isEmpty()) {
        Output.warn("%s runs without its class's %s: its own @Barnabas replaces them".formatted(test, replaced));
      }
      return;
    }
    Set<TestBroker> shared = shared(context);
    if (options.given().isEmpty() || shared.stream().anyMatch(one -> options.equals(one.options))) {
      return;
    }
    if (isOnMethod || shared.stream().anyMatch(one -> one.options != null)) {
      String remedy =
          isCommon
              ? "its class or Spring context has one broker, so move the annotation to a class"
              : "a shared broker keeps its options, so add a TestBroker parameter";
      throw Options.refusal("cannot apply %s to %s: %s", options, test.getName(), remedy);
    }
    if (shared.isEmpty()) {
      return;
    }
    Stream<Method> methods = Options.classes(context).stream().flatMap(type -> methods(type).stream());
    if (methods.noneMatch(BarnabasExtension::takesBroker)) {
      throw Options.refusal("cannot apply %s to a broker from a builder; give them to the builder", options);
    }
    Output.warn("%s runs without its class's %s: its broker is from a builder".formatted(test, options));
  }

  private static List<Method> methods(Class<?> type) {
    return ReflectionSupport.findMethods(type, method -> true, HierarchyTraversalMode.TOP_DOWN);
  }

  private static boolean takesBroker(Method method) {
    return Arrays.asList(method.getParameterTypes()).contains(TestBroker.class);
  }

  @Override
  public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
    if (parameter.getDeclaringExecutable() instanceof Constructor) {
      Fields.injectStatic(context); // the last call before Spring loads its context for the parameter
    }
    Class<?> type = parameter.getParameter().getType();
    boolean isEmbedded =
        type.getName().equals(ClassBroker.SPRING_TYPE) && !SpringTests.hasSpringsBroker(Options.classes(context));
    return (type == TestBroker.class || isEmbedded) && !SpringTests.resolves(parameter, context);
  }

  @Override
  public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
    Class<?> type = parameter.getParameter().getType();
    if (type != TestBroker.class) {
      if (!type.isInterface()) {
        throw new ParameterResolutionException("An EmbeddedKafkaBroker needs spring-kafka-test 3.1 or later");
      }
      return ClassBroker.isNeeded(context) ? ClassBroker.asSpringType(context) : SpringCustomizer.bean(type, context);
    }
    boolean isInTest =
        context.getTestMethod().isPresent() && parameter.getDeclaringExecutable() instanceof Method;
    if (!isInTest && !hasCommonBroker(context)) {
      throw new ParameterResolutionException(
          "A constructor, @BeforeAll or @AfterAll cannot take a TestBroker; use a static field");
    }
    return provided(context);
  }

  @Override
  public void handleTestExecutionException(ExtensionContext context, Throwable failure) throws Throwable {
    throw withReports(context, failure);
  }

  @Override
  public void handleBeforeAllMethodExecutionException(ExtensionContext context, Throwable failure)
      throws Throwable {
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

  @Override
  public void handleAfterAllMethodExecutionException(ExtensionContext context, Throwable failure)
      throws Throwable {
    throw withReports(context, failure);
  }

  // JUnit calls no exception handler for a dynamic test, and gives it no fields or instances.
  @Override
  public void interceptDynamicTest(
      Invocation<Void> invocation, DynamicTestInvocationContext call, ExtensionContext context)
      throws Throwable {
    try {
      invocation.proceed();
    } catch (Throwable failure) {
      ExtensionContext factory = context;
      while (factory.getTestInstances().isEmpty()) {
        factory = factory.getParent().orElseThrow();
      }
      throw withReports(factory, failure);
    }
  }

  // Before the AfterEach methods, whose clients need a working broker to close.
  @Override
  public void afterTestExecution(ExtensionContext context) {
    Rerun.endBody();
    TestBroker own = own(context);
    if (Rerun.number() == 0 && own != null && (own.hasService || own.hasObserver) && !own.isClosed()) {
      own.settle(); // for `barnabas run --explore`, while the test's other servers are up
    }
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
    if (!(failure instanceof TestAbortedException) && !Output.isMuted()) {
      Set<TestBroker> brokers = new LinkedHashSet<>(Stream.ofNullable(own(context)).toList());
      brokers.addAll(shared(context));
      String method = context.getTestMethod().map(one -> "." + one.getName()).orElse("");
      Output.addReports(context.getRequiredTestClass().getName() + method, failure, brokers);
    }
    return failure;
  }

  /** Returns the broker for a parameter or an instance field, and starts it if need be. */
  private static TestBroker provided(ExtensionContext context) {
    ExtensionContext.Store store = context.getStore(NAMESPACE);
    if (hasCommonBroker(context)) {
      TestBroker broker = ClassBroker.isNeeded(context) ? ClassBroker.of(context) : SpringCustomizer.broker(context);
      store.put(Borrowed.class, new Borrowed(broker));
      return broker;
    }
    TestBroker own =
        store.getOrComputeIfAbsent(context.getUniqueId(), id -> Options.of(context).start(), TestBroker.class);
    own.isOwnedByATest = true;
    return own;
  }

  private static TestBroker own(ExtensionContext context) {
    return context.getStore(NAMESPACE).get(context.getUniqueId(), TestBroker.class);
  }

  private static Set<TestBroker> shared(ExtensionContext context) {
    Set<TestBroker> brokers = new LinkedHashSet<>();
    if (context.getStore(NAMESPACE).get(Borrowed.class) instanceof Borrowed stored) {
      brokers.add(stored.broker);
    }
    for (Class<?> type : Options.classes(context)) {
      Fields.of(type, true).forEach(field -> brokers.add(Fields.read(field, null)));
    }
    eachInstanceField(context, (field, instance) -> brokers.add(Fields.read(field, instance)));
    brokers.removeIf(broker -> broker == null || broker.isClosed() || broker.isOwnedByATest);
    return brokers;
  }
}
