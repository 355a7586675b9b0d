package barnabas.junit;

import java.lang.reflect.Modifier;
import java.sql.Connection;
import java.util.Arrays;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;

/** Makes each DataSource bean return connections with {@link JdbcWrites}, through a subclass that keeps its type. */
record SpringDataSources(ConfigurableListableBeanFactory beans, Supplier<Node> brokerOfWrite)
    implements BeanPostProcessor {

  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    if (!(bean instanceof DataSource)) {
      return bean;
    }
    boolean canSubclass = canSubclass(bean.getClass());
    if (!canSubclass && isDeclaredAsClass(name)) {
      Output.warn("the writes of %s are not explored: %s cannot be subclassed".formatted(name, bean.getClass()));
      return bean;
    }
    ProxyFactory factory = new ProxyFactory(bean);
    factory.setProxyTargetClass(canSubclass);
    factory.addAdvice(
        (MethodInterceptor)
            call -> {
              Object result = call.proceed();
              if (result instanceof Connection connection && call.getMethod().getReturnType().isInterface()) {
                return JdbcWrites.watch(connection, name, brokerOfWrite);
              }
              return result;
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
