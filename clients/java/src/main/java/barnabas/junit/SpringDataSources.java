package barnabas.junit;

import java.lang.reflect.Modifier;
import java.sql.Connection;
import java.util.Arrays;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.config.DestructionAwareBeanPostProcessor;

/** Makes each DataSource bean connect as a {@link JdbcDatabase}, through a subclass that keeps its type. */
final class SpringDataSources implements DestructionAwareBeanPostProcessor {
  private final ConfigurableListableBeanFactory beans;
  private final Supplier<Node> brokerOfWrite;

  /** By the bean's name. One that has never connected may have no database in this test. */
  private final Map<String, JdbcDatabase> connected = new ConcurrentHashMap<>();

  private final Set<String> observed = new HashSet<>();
  private Node observingBroker;

  SpringDataSources(ConfigurableListableBeanFactory beans, Supplier<Node> brokerOfWrite) {
    this.beans = beans;
    this.brokerOfWrite = brokerOfWrite;
  }

  /** Observes the tables of each bean, from now or from its first connection. */
  synchronized void observeWith(Node broker) {
    observingBroker = broker;
    observeConnected();
  }

  private synchronized void observeConnected() {
    connected.forEach(
        (name, database) -> {
          if (observingBroker != null && Rerun.brokers().contains(observingBroker) && observed.add(name)) {
            Observer.register(observingBroker, name, database::readTables);
          }
        });
  }

  @Override
  public boolean requiresDestruction(Object bean) {
    return bean instanceof DataSource;
  }

  @Override
  public void postProcessBeforeDestruction(Object bean, String name) {
    if (connected.containsKey(name)) {
      connected.get(name).close();
    }
  }

  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    if (!(bean instanceof DataSource source)) {
      return bean;
    }
    boolean canSubclass = canSubclass(bean.getClass());
    if (!canSubclass && isDeclaredAsClass(name)) {
      Output.warn("the writes of %s are not explored: %s cannot be subclassed".formatted(name, bean.getClass()));
      return bean;
    }
    JdbcDatabase database = new JdbcDatabase(name, source, brokerOfWrite);
    ProxyFactory factory = new ProxyFactory(bean);
    factory.setProxyTargetClass(canSubclass);
    factory.addAdvice(
        (MethodInterceptor)
            call -> {
              if (call.getMethod().getReturnType() != Connection.class) {
                return call.proceed();
              }
              Connection connection = database.connect(() -> (Connection) call.proceed());
              if (!Observer.isCurrentThread() && connected.put(name, database) == null) {
                observeConnected();
              }
              return connection;
            });
    return factory.getProxy(beans.getBeanClassLoader());
  }

  private static boolean canSubclass(Class<?> type) {
    // A final method would run on the subclass's empty fields.
    boolean hasFinalMethod =
        Arrays.stream(type.getMethods())
            .anyMatch(method -> Modifier.isFinal(method.getModifiers()) && method.getDeclaringClass() != Object.class);
    return !hasFinalMethod && !Modifier.isFinal(type.getModifiers()) && !Modifier.isPrivate(type.getModifiers());
  }

  private boolean isDeclaredAsClass(String name) {
    if (!beans.containsBeanDefinition(name)) {
      return false;
    }
    Class<?> declared = beans.getMergedBeanDefinition(name).getResolvableType().toClass();
    return !declared.isInterface() && DataSource.class.isAssignableFrom(declared);
  }
}
