package barnabas.junit;

import java.util.List;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.util.ClassUtils;

/** Adds a {@link SpringService} to each context of a rerun or of `barnabas run`. Other contexts stay as they are. */
final class SpringServiceFactory implements ContextCustomizerFactory {
  /** The number is part of Spring's cache key, so each rerun gets a context of its own. */
  private record Customizer(int rerun) implements ContextCustomizer {
    @Override
    public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration merged) {
      new SpringService(context, new SpringTestCode(merged)).install();
    }
  }

  @Override
  public ContextCustomizer createContextCustomizer(Class<?> type, List<ContextConfigurationAttributes> attributes) {
    boolean hasJupiter = ClassUtils.isPresent("org.junit.jupiter.api.Test", getClass().getClassLoader());
    if (!hasJupiter || (Rerun.number() == 0 && !SpringService.isCommandExplored())) {
      return null;
    }
    return new Customizer(Rerun.number());
  }
}
