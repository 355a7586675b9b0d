package barnabas.junit;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.List;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.BeanFactoryAware;
import org.springframework.boot.autoconfigure.service.connection.ConnectionDetails;
import org.springframework.boot.testcontainers.service.connection.ContainerConnectionDetailsFactory;
import org.springframework.boot.testcontainers.service.connection.ContainerConnectionSource;
import org.springframework.util.ClassUtils;

/**
 * Implements Spring Boot's ServiceConnection for a {@link BrokerContainer}. KafkaConnectionDetails is in different
 * packages in Boot 3 and 4, so a dynamic proxy implements the one that the project has.
 */
final class SpringServiceConnection
    extends ContainerConnectionDetailsFactory<BrokerContainer<?>, SpringServiceConnection.Details> {
  private static final List<String> KAFKA_DETAILS =
      List.of(
          "org.springframework.boot.kafka.autoconfigure.KafkaConnectionDetails",
          "org.springframework.boot.autoconfigure.kafka.KafkaConnectionDetails");

  /** Boot registers one bean for each type of details, so this factory needs a type of its own. */
  public interface Details extends ConnectionDetails {}

  @Override
  protected Details getContainerConnectionDetails(ContainerConnectionSource<BrokerContainer<?>> source) {
    ClassLoader loader = getClass().getClassLoader();
    for (String name : KAFKA_DETAILS) {
      if (ClassUtils.isPresent(name, loader)) {
        var types = ClassUtils.getAllInterfacesForClassAsSet(ContainerConnectionDetails.class);
        Class<?> details = ClassUtils.resolveClassName(name, loader);
        types.addAll(List.of(Details.class, BeanFactoryAware.class, details));
        return (Details) Proxy.newProxyInstance(loader, ClassUtils.toClassArray(types), new Handler(source, details));
      }
    }
    return null;
  }

  private static final class Handler extends ContainerConnectionDetails<BrokerContainer<?>>
      implements InvocationHandler, BeanFactoryAware {
    private final Class<?> details;
    private BeanFactory beans;

    Handler(ContainerConnectionSource<BrokerContainer<?>> source, Class<?> details) {
      super(source);
      this.details = details;
    }

    @Override
    public void setBeanFactory(BeanFactory beans) {
      this.beans = beans;
    }

    /** Boot's clients depend on this bean, so they read their properties only afterwards. */
    @Override
    public void afterPropertiesSet() throws Exception {
      super.afterPropertiesSet();
      if (ClassUtils.hasMethod(details, "getSecurityProtocol")) { // before 3.5, Boot insists on PLAINTEXT
        Class<?> properties = details.getClassLoader().loadClass(details.getPackageName() + ".KafkaProperties");
        SpringLogin.add(getContainer().broker(), beans, properties);
      }
    }

    @Override
    public Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
      switch (method.getName()) {
        case "getBootstrapServers":
          return List.of(getContainer().getBootstrapServers().split(","));
        case "getSecurityProtocol":
          return getContainer().broker().clientConfig().get("security.protocol");
        case "equals":
          return proxy == arguments[0];
        default:
          if (method.getDeclaringClass().isInstance(this)) {
            return AopUtils.invokeJoinpointUsingReflection(this, method, arguments);
          }
          return InvocationHandler.invokeDefault(proxy, method, arguments);
      }
    }
  }
}
