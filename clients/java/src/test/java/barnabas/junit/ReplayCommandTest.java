package barnabas.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import org.junit.jupiter.api.Test;

class ReplayCommandTest {
  private static String replay(String arguments, boolean isFailsafe) {
    return String.join(" ", ReplayCommand.maven("A#b", List.of(arguments.split(" ")), isFailsafe, false));
  }

  @Test
  void itKeepsWhatSelectsTestsButNoSecretAndDeploysNothing() {
    assertEquals("mvn test -Dtest=A#b", replay("-B package -Dtest=C -Dbarnabas.explore -fn", false));
    assertEquals(
        "mvn verify -P it -Dgroups=slow -Dtest=A#b -DskipITs",
        replay("clean deploy -P it -D groups=slow -Ddb.password=x", false));
    assertEquals(
        "mvn failsafe:integration-test failsafe:verify -Dit.test=A#b -Dtest=none -Dsurefire.failIfNoSpecifiedTests=false",
        replay("failsafe:integration-test", true));
  }
}
