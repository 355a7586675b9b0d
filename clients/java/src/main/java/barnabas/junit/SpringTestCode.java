package barnabas.junit;

import java.security.CodeSource;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.util.ClassUtils;

/** Tells the test's code from the service's, by the folder that a class was compiled to. */
final class SpringTestCode {
  private static final String APPLICATION = "org.springframework.boot.SpringBootConfiguration";
  private static final String TEST_COMPONENT = "org.springframework.boot.test.context.TestComponent";
  private static final List<String> TEST_TOOLS =
      List.of("org.junit.", "org.testng.", "org.awaitility.", "org.testcontainers.", "org.springframework.test.");
  private static final StackWalker STACK =
      StackWalker.getInstance(Set.of(StackWalker.Option.RETAIN_CLASS_REFERENCE, StackWalker.Option.SHOW_HIDDEN_FRAMES));

  private final Class<?> test;
  private final List<Class<?>> applicationsAmongTests;

  SpringTestCode(MergedContextConfiguration merged) {
    test = merged.getTestClass();
    applicationsAmongTests =
        Arrays.stream(merged.getClasses())
            .filter(type -> isAmongTests(type) && MergedAnnotations.from(type).isPresent(APPLICATION))
            .toList();
  }

  boolean includes(Class<?> generated) {
    Class<?> type = ClassUtils.getUserClass(generated);
    if (!isAmongTests(type)) {
      return false;
    }
    if (applicationsAmongTests.isEmpty()) {
      return true;
    }
    // The service is itself in the test sources, so the folder says nothing.
    Class<?> outermost = type.getNestHost();
    if (type.isAssignableFrom(test) || MergedAnnotations.from(outermost).isPresent(TEST_COMPONENT)) {
      return true;
    }
    return outermost.isAssignableFrom(test.getNestHost())
        && applicationsAmongTests.stream().noneMatch(outermost::isNestmateOf);
  }

  /** Returns whether the test or one of its tools has called the current method. */
  boolean isOnStack() {
    return STACK.walk(
        frames ->
            frames
                .map(StackWalker.StackFrame::getDeclaringClass)
                .anyMatch(type -> TEST_TOOLS.stream().anyMatch(type.getName()::startsWith) || includes(type)));
  }

  private boolean isAmongTests(Class<?> type) {
    return Objects.equals(location(type), location(test));
  }

  private static String location(Class<?> type) {
    CodeSource source = type.getProtectionDomain().getCodeSource();
    return source == null ? null : String.valueOf(source.getLocation());
  }
}
