package barnabas.junit;

import java.util.Map;
import java.util.Set;
import org.springframework.beans.PropertyAccessorFactory;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.env.Environment;

/** Adds a broker's login and certificates to Boot's KafkaProperties, since connection details have no place for them. */
final class SpringLogin {
  private SpringLogin() {}

  /** An application that has a login of its own keeps it, and likewise its TLS settings. */
  static void add(TestBroker broker, BeanFactory beans, Class<?> kafkaProperties) {
    Map<String, Object> config = broker.clientConfig();
    if ("PLAINTEXT".equals(config.get("security.protocol"))) {
      return;
    }
    Set<String> own =
        Binder.get(beans.getBean(Environment.class))
            .bind("spring.kafka", Bindable.mapOf(String.class, String.class))
            .orElse(Map.of())
            .keySet();
    boolean hasLogin =
        System.getProperty("java.security.auth.login.config") != null
            || own.stream().anyMatch(key -> key.contains("jaas."));
    boolean hasTls = own.stream().anyMatch(key -> key.matches("(.*\\.)?ssl\\.(bundle|trust|key).*"));
    config.keySet().removeIf(key -> !(key.startsWith("sasl.") && !hasLogin || key.startsWith("ssl.") && !hasTls));
    beans.getBeanProvider(kafkaProperties).ifAvailable(bean -> commonSettings(bean).putAll(config));
  }

  @SuppressWarnings("unchecked")
  private static Map<String, Object> commonSettings(Object kafkaProperties) {
    return (Map<String, Object>)
        PropertyAccessorFactory.forBeanPropertyAccess(kafkaProperties).getPropertyValue("properties");
  }
}
