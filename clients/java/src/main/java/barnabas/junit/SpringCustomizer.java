package barnabas.junit;

import static org.springframework.core.annotation.MergedAnnotations.SearchStrategy.TYPE_HIERARCHY;

import java.lang.reflect.Field;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.EnumerablePropertySource;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.MutablePropertySources;
import org.springframework.test.annotation.DirtiesContext.HierarchyMode;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextManager;
import org.springframework.test.context.junit.jupiter.SpringExtension;
import org.springframework.test.context.support.TestPropertySourceUtils;
import org.springframework.util.ClassUtils;

/**
 * Gives a Spring context a broker, its properties and its beans. Tests with equal customizers can
 * share a cached context.
 *
 * @param field the static field that has the broker, or null if the context starts and owns one
 */
record SpringCustomizer(Options options, Field field) implements ContextCustomizer {
  private static final String SERVERS = "spring.kafka.bootstrap-servers";
  private static final Pattern ADDRESS_KEY =
      Pattern.compile("(?i)spring\\.(kafka|cloud\\.stream\\.kafka)\\..*(bootstrap.?servers|binder\\.brokers)]?");
  private static final String INLINED = TestPropertySourceUtils.INLINED_PROPERTIES_PROPERTY_SOURCE_NAME;
  private static final String DYNAMIC = "Dynamic Test Properties";
  private static final String EMBEDDED_KAFKA = "org.springframework.kafka.test.context.EmbeddedKafka";
  private static final String LINK = "barnabas.link";

  /** Finds the context's broker even if the application has a TestBroker bean of its own. */
  private record Link(TestBroker broker) {}

  /** Returns the customizer for a test class, or null if its context is not to be changed. */
  static ContextCustomizer of(Class<?> type) {
    List<Class<?>> classes = new ArrayList<>(List.of(type));
    while (ClassUtils.isInnerClass(classes.get(0))) {
      classes.add(0, classes.get(0).getEnclosingClass());
    }
    if (classes.stream().allMatch(one -> Options.annotations(one).isEmpty())) {
      return null;
    }
    List<Field> fields = classes.stream().flatMap(one -> Fields.of(one, true).stream()).distinct().toList();
    boolean isEmbedded =
        classes.stream()
            .anyMatch(one -> MergedAnnotations.from(one, TYPE_HIERARCHY).isPresent(EMBEDDED_KAFKA));
    if (isEmbedded && fields.isEmpty()) {
      throw Options.refusal("it and @EmbeddedKafka would both set the brokers of %s; remove one", type);
    }
    SpringTests.add(type, fields.isEmpty());
    if (isEmbedded || fields.size() > 1) {
      return null; // only the test knows which broker the application should use
    }
    return new SpringCustomizer(Options.of(classes), fields.isEmpty() ? null : fields.get(0));
  }

  /** Closes the cached context of a test class, if it has one, as DirtiesContext does. */
  static void discard(Class<?> type) {
    new TestContextManager(type).getTestContext().markApplicationContextDirty(HierarchyMode.EXHAUSTIVE);
  }

  static TestBroker broker(ExtensionContext context) {
    return SpringExtension.getApplicationContext(context).getBean(LINK, Link.class).broker;
  }

  /** Returns the broker that an annotation gave a context, or null. */
  static TestBroker linkedBroker(ApplicationContext context) {
    return context.containsBean(LINK) ? context.getBean(LINK, Link.class).broker : null;
  }

  static Object bean(Class<?> type, ExtensionContext context) {
    return SpringExtension.getApplicationContext(context).getBean(type);
  }

  static boolean autowires(ParameterContext parameter, ExtensionContext context) {
    return new SpringExtension().supportsParameter(parameter, context);
  }

  @Override
  public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration merged) {
    ApplicationContext parent = merged.getParentApplicationContext();
    TestBroker broker = parent == null ? null : linkedBroker(parent);
    if (broker == null || !options.equals(broker.options)) {
      broker = field == null ? options.start(context.getEnvironment()::resolvePlaceholders) : Fields.read(field, null);
      if (broker == null) {
        return; // the test sets the field later
      }
      if (field == null) {
        // Spring destroys in reverse order, so the application's clients close first.
        var beans = (DefaultSingletonBeanRegistry) context.getBeanFactory();
        beans.registerDisposableBean(LINK, broker::close);
        beans.registerDisposableBean(LINK + ".properties", EmbeddedOptions.publish(broker)::run);
      }
      Link link = new Link(broker);
      context.getBeanFactory().registerSingleton(LINK, link);
      context.addBeanFactoryPostProcessor(beans -> addBeans(beans, link.broker));
    }
    addProperties(context.getEnvironment(), broker);
  }

  private static void addBeans(ConfigurableListableBeanFactory beans, TestBroker broker) {
    if (beans.getBeanNamesForType(TestBroker.class, true, false).length == 0) {
      beans.registerSingleton("barnabasTestBroker", broker);
    }
    ClassLoader loader = SpringCustomizer.class.getClassLoader();
    if (ClassUtils.isPresent(ClassBroker.SPRING_TYPE, loader)) {
      Class<?> type = ClassUtils.resolveClassName(ClassBroker.SPRING_TYPE, loader); // a class before 3.1
      if (type.isInterface() && beans.getBeanNamesForType(type, true, false).length == 0) {
        beans.registerSingleton("embeddedKafka", SpringEmbeddedKafka.of(broker));
      }
    }
  }

  /** Overrides the application's files, but not the properties that the test itself declares. */
  private void addProperties(ConfigurableEnvironment environment, TestBroker broker) {
    MutablePropertySources sources = environment.getPropertySources();
    sources.addFirst(new MapPropertySource("barnabas", properties(broker)));
    for (String name : List.of(INLINED, DYNAMIC)) {
      if (sources.contains(name)) {
        sources.addBefore("barnabas", sources.get(name));
      }
    }
    if (sources.contains(INLINED) && sources.contains(DYNAMIC)) {
      sources.addBefore(INLINED, sources.get(DYNAMIC));
    }
    if (field == null && sources.get(INLINED) instanceof EnumerablePropertySource<?> inlined) {
      for (String key : inlined.getPropertyNames()) {
        String servers = String.valueOf(inlined.getProperty(key));
        if (ADDRESS_KEY.matcher(key).matches() && !areOf(broker, environment.resolvePlaceholders(servers))) {
          broker.close();
          throw Options.refusal("it sets %s, but the test's properties set it to %s; remove that", key, servers);
        }
      }
    }
  }

  private static boolean areOf(TestBroker broker, String servers) {
    return addresses(broker.bootstrapServers()).containsAll(addresses(servers));
  }

  /** Returns each address in one spelling. A broker's own host is localhost with Kerberos, and else 127.0.0.1. */
  private static List<String> addresses(String servers) {
    return List.of(servers.replaceAll("\\w+://", "").replace("localhost:", "127.0.0.1:").split("\\s*,\\s*", -1));
  }

  private Map<String, Object> properties(TestBroker broker) {
    Map<String, Object> properties = new HashMap<>();
    if (options.embedded() != null) {
      properties.put(EmbeddedOptions.addressProperty(options.embedded()), broker.bootstrapServers());
    }
    properties.put("barnabas.bootstrap-servers", broker.bootstrapServers());
    properties.put("spring.embedded.kafka.brokers", broker.bootstrapServers());
    properties.put("spring.cloud.stream.kafka.binder.brokers", "${" + SERVERS + "}");

    Map<String, Object> common = new HashMap<>();
    Map<String, Object> client = broker.clientConfig();
    common.put("bootstrap-servers", client.remove("bootstrap.servers"));
    common.put("security.protocol", client.remove("security.protocol"));
    client.forEach((key, value) -> common.put("properties." + key, value));
    if (broker.hasSchemaRegistry()) {
      properties.put("barnabas.schema-registry-url", broker.schemaRegistryUrl());
      common.put("properties.schema.registry.url", broker.schemaRegistryUrl());
    }
    common.forEach(
        (key, value) -> {
          properties.put("spring.kafka." + key, value);
          // The application's setting for one kind of client would override the common one.
          for (String kind : List.of("producer", "consumer", "admin", "streams")) {
            properties.put("spring.kafka." + kind + "." + key, "${spring.kafka." + key + "}");
          }
        });
    return properties;
  }
}
