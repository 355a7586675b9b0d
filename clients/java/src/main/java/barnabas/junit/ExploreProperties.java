package barnabas.junit;

import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.UnaryOperator;

/** Reads {@code barnabas.explore}, its options and {@code barnabas.fault}. It loads without JUnit. */
final class ExploreProperties {
  static final String EXPLORE = "barnabas.explore";
  static final String FAULT = "barnabas.fault";
  static final String FORK = EXPLORE + ".fork";
  static final String ROLES = EXPLORE + ".roles";
  private static final String STRICT = EXPLORE + ".strict";
  private static final List<String> OPTIONS =
      List.of("accept", "budget", "clients", "fork", "kinds", "report", "roles", "strict", "timeout", "topics", "verbose");
  private static final AtomicBoolean HAS_WARNED = new AtomicBoolean();

  private ExploreProperties() {}

  static boolean isRequested(UnaryOperator<String> properties) {
    String explore = properties.apply(EXPLORE);
    return properties.apply(FAULT) != null || isOn(explore != null ? explore : properties.apply(STRICT));
  }

  private static boolean isOn(String flag) {
    return flag != null && !flag.equalsIgnoreCase("false");
  }

  /** Warns once of a property that looks like a request to explore. Other names may be the project's own. */
  static void warnIfMeant(UnaryOperator<String> properties) {
    if (properties.apply(EXPLORE) != null || properties.apply(STRICT) != null || HAS_WARNED.getAndSet(true)) {
      return;
    }
    System.getProperties().stringPropertyNames().stream()
        .filter(name -> name.matches("(?i)barnabas[._-](ex[pl]|fau).*"))
        .forEach(name -> Output.warn("%s has no effect without -D%s or -D%s".formatted(name, EXPLORE, FAULT)));
  }

  /** Returns the options as parameters of the test server's explore.start. */
  static Map<String, Object> params(UnaryOperator<String> properties, List<Explore> annotations) {
    check(properties);
    List<String> accepted = new ArrayList<>();
    List<String> roles = new ArrayList<>();
    for (Explore annotation : annotations) {
      accepted.addAll(List.of(annotation.accept()));
      roles.addAll(List.of(annotation.roles()));
    }
    Map<String, Object> params = new HashMap<>();
    for (String option : OPTIONS) {
      String given = properties.apply(EXPLORE + "." + option);
      if (given != null && List.of("strict", "verbose").contains(option)) {
        params.put(option, isOn(given));
        continue;
      }
      if (given == null || given.isBlank()) {
        continue;
      }
      String value = given.strip();
      switch (option) {
        case "fork" -> {}
        // A fault has commas of its own, each before a KEY=VALUE.
        case "accept" -> accepted.addAll(List.of(value.split("\\s*,\\s*(?!\\s*\\w+=)")));
        case "roles" -> roles.addAll(List.of(value.split("\\s*,\\s*")));
        case "topics", "clients" -> params.put(option, value.split("\\s*,\\s*"));
        case "budget", "timeout" -> params.put(option, value.matches("\\d+(\\.\\d+)?") ? new BigDecimal(value) : value);
        case "report" -> params.put(option, value.replace("%p", Long.toString(ProcessHandle.current().pid())));
        default -> params.put(option, value);
      }
    }
    params.put("accept", accepted);
    params.put("fault", properties.apply(FAULT));
    if (!roles.isEmpty()) {
      params.put("roles", roles);
    }
    return params;
  }

  private static void check(UnaryOperator<String> properties) {
    for (String name : System.getProperties().stringPropertyNames()) {
      if (name.startsWith(EXPLORE + ".") && !OPTIONS.contains(name.substring(EXPLORE.length() + 1))) {
        throw new IllegalArgumentException("%s is unknown; use %s".formatted(name, OPTIONS));
      }
    }
    for (String name : List.of(EXPLORE, FORK, STRICT, EXPLORE + ".verbose")) {
      String value = properties.apply(name);
      if (value != null && !value.matches("(?i)|true|false")) {
        String hint = name.equals(EXPLORE) ? "; kinds go in barnabas.explore.kinds" : "";
        throw new IllegalArgumentException("%s must be true or false, not %s%s".formatted(name, value, hint));
      }
    }
  }
}
