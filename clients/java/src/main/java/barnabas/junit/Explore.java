package barnabas.junit;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Adjusts what {@code -Dbarnabas.explore} does with a test, or with all tests of a class. Without that
 * property it has no effect. Those of a method, its class and the enclosing classes all apply.
 */
@Documented
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.TYPE, ElementType.METHOD})
public @interface Explore {
  /** Known findings, which do not fail the test: causes such as "early_commit", or faults. */
  String[] accept() default {};

  /** Whether to explore the test. */
  boolean enabled() default true;
}
