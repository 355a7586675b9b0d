package barnabas.junit;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Adjusts what {@code -Dbarnabas.explore} does with a test, or with all tests of a class. Without that
 * property it has no effect. Those of a method, its class and the enclosing classes all apply.
 */
@Documented
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.TYPE, ElementType.METHOD})
@ExtendWith(ExplorationExtension.class)
public @interface Explore {
  /** What does not fail the test: causes such as "early_commit", faults, differences and gaps. */
  String[] accept() default {};

  /**
   * Corrects the roles, each as ROLE=PATTERN. The role is service or test for a group or client id, and input,
   * output or internal for a topic.
   */
  String[] roles() default {};

  /** Whether to explore the test. */
  boolean enabled() default true;
}
