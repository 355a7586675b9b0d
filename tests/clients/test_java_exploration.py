"""`-Dbarnabas.explore` in the builds that teams have: containers, databases, modules and old tools."""

import json
import re
import shutil

import pytest

from harness import toolchain
from harness.libraries import ROOT
from tests.clients.java_projects import ONE_FAULT, PROJECTS, dependency, spring_project

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.timeout(1800)]

TWO_FAULTS = ONE_FAULT.replace("budget=1", "budget=2")  # the second drops a response
IN_PARALLEL = """<build><plugins><plugin><artifactId>maven-surefire-plugin</artifactId>
<configuration><properties><configurationParameters>
junit.jupiter.execution.parallel.enabled=true
junit.jupiter.execution.parallel.mode.default=concurrent
</configurationParameters></properties></configuration></plugin></plugins></build></project>"""
FAILSAFE = """<build><plugins><plugin><artifactId>maven-surefire-plugin</artifactId>
<configuration><excludedGroups>kafka</excludedGroups></configuration></plugin></plugins></build>
<profiles><profile><id>it</id><build><plugins><plugin><artifactId>maven-failsafe-plugin</artifactId>
<configuration><groups>kafka</groups><includes><include>Duplicates</include></includes></configuration>
</plugin></plugins></build></profile></profiles></project>"""
MODULES = """<project><modelVersion>4.0.0</modelVersion>
<groupId>example</groupId><artifactId>all</artifactId><version>1</version><packaging>pom</packaging>
<modules><module>other</module><module>project</module></modules></project>"""


def containers(folder, version, boot):
    more = [dependency("org.testcontainers", "junit-jupiter", "1.19.8")]
    return spring_project("containers", folder, version, boot, False, more)[0]


def payments(folder, version, boot):
    more = [
        dependency("org.springframework.boot", "spring-boot-starter-jdbc"),
        dependency("org.springframework.boot", "spring-boot-testcontainers"),
        dependency("org.testcontainers", "testcontainers-junit-jupiter" if boot >= "4" else "junit-jupiter"),
        dependency("com.h2database", "h2"),
    ]
    return spring_project("payments", folder, version, boot, False, more)[0]


def replay_command(output):
    return re.search(r"Replay: ([^\n\x1b]*)", output)[1]


@pytest.mark.parametrize("boot", ["2.5.15", "3.5.6"])  # 2.5 pins Surefire 2.22.2, JUnit 5.7 and Gson 2.8
def test_fields_and_singletons_are_explored_and_no_other_test_breaks(clone, version, tmp_path, boot):
    project = containers(tmp_path, version, boot)
    output = clone.shell(f"mvn -B test -Dsurefire.runOrder=alphabetical {ONE_FAULT}", project)
    assert "Tests run: 5, Failures: 0, Errors: 0, Skipped: 0\n" in output, output
    assert re.findall(r"explore: (\w+Test)\.", output) == ["FieldTest"] * 3 + ["SingletonTest"]
    assert output.count("fault(s) tried") == 4
    assert re.findall("new JVM, because (.*)", output) == ["its broker stays open for other tests"]


@pytest.mark.parametrize("boot", ["2.5.15", "3.5.6"])
def test_a_finding_fails_a_parallel_build_with_modules_and_its_replay_works(clone, version, tmp_path, boot):
    project = containers(tmp_path, version, boot)
    pom = (project / "pom.xml").read_text()
    (project / "pom.xml").write_text(pom.replace("</project>", IN_PARALLEL))
    (tmp_path / "other").mkdir()
    (tmp_path / "other/pom.xml").write_text(pom.replace(">spring<", ">other<"))
    (tmp_path / "pom.xml").write_text(MODULES)
    output = clone.shell(
        f"mvn -B test -pl project -Dtest=Duplicates,FieldTest {TWO_FAULTS}", tmp_path, code=1
    )
    assert output.count("fault(s) tried") == 4, output
    assert "[order, order]" in clone.shell(replay_command(output), tmp_path, code=1)


@pytest.mark.parametrize("boot", ["2.5.15", "3.5.6"])
def test_a_replay_with_failsafe_a_tag_and_a_profile_runs_its_test_or_fails(clone, version, tmp_path, boot):
    project = containers(tmp_path, version, boot)
    (project / "pom.xml").write_text((project / "pom.xml").read_text().replace("</project>", FAILSAFE))
    for other in project.glob("src/test/java/*Test.java"):
        other.unlink()
    source = project / "src/test/java/Duplicates.java"
    source.write_text(source.read_text().replace("@Test", '@Test @org.junit.jupiter.api.Tag("kafka")'))
    replay = replay_command(clone.shell(f"mvn -B verify -P it {TWO_FAULTS}", project, code=1))
    assert "[order, order]" in clone.shell(replay, project, code=1)
    assert "no finding; the run is" in clone.shell(replay.replace("drop_response", "drop_request"), project)
    excluded = "mvn test -Dtest=Duplicates#placesAnOrder -Dsurefire.failIfNoSpecifiedTests=false"
    output = clone.shell(f"{excluded} -Dbarnabas.fault=drop_response:Produce", project, code=1)
    assert "its test did not run" in output, output


def test_gradle_forks_reruns_and_replays_in_a_build_with_modules(clone, version, tmp_path):
    shutil.copytree(PROJECTS / "containers", tmp_path / "services/orders")
    shutil.copytree(PROJECTS / "containers", tmp_path / "other", ignore=shutil.ignore_patterns("Duplicates*"))
    (tmp_path / "settings.gradle").write_text('include "other", "services:orders"')
    program, home = toolchain.conda_program("gradle", "gradle"), toolchain.cache_dir() / "gradle-home"
    define = f"""gradle() {{ '{program}' --no-daemon -g '{home}' "$@"; }}"""
    command = f"gradle :services:orders:test --tests Duplicates --tests SingletonTest {TWO_FAULTS}"
    output = clone.shell(f"{define}; {command}", tmp_path, code=1)
    assert (output.count("fault(s) tried"), output.count("new JVM")) == (2, 1), output
    assert "[order, order]" in clone.shell(f"{define}; {replay_command(output)}", tmp_path, code=1)


@pytest.mark.parametrize("boot", ["2.5.15", "3.5.6"])
def test_a_jvm_that_explored_no_test_fails_and_its_advice_works(clone, version, tmp_path, boot):
    project = containers(tmp_path, version, boot)
    (project / "pom.xml").write_text(
        (project / "pom.xml")
        .read_text()
        .replace("</project>", IN_PARALLEL)
        .replace("execution.parallel.enabled=true", "extensions.autodetection.enabled=false")
    )
    test = "mvn -B test -Dtest=SingletonTest"
    output = clone.shell(f"{test} {ONE_FAULT}", project, code=1)
    advice = re.search(r"started a broker and explored no test.*`(.*) --`", output)
    assert advice, output
    if boot >= "3":
        command = f"{advice[1]} --explore-kinds requests --explore-budget 1 -- {test}"
        assert "fault(s) tried" in clone.shell(command, project)
        source = project / "src/test/java/SingletonTest.java"
        source.write_text(source.read_text().replace("class Single", "@barnabas.junit.Explore class Single"))
        assert "fault(s) tried" in clone.shell(f"{test} {ONE_FAULT}", project)


@pytest.mark.parametrize("boot", ["4.2.1", "3.3.1"])
def test_a_service_connection_works_on_a_field_and_on_a_bean(clone, version, tmp_path, boot):
    output = clone.shell("mvn -B test", payments(tmp_path, version, boot))
    assert "Tests run: 2, Failures: 0, Errors: 0, Skipped: 0\n" in output, output


def test_a_database_outage_loses_a_record_unless_the_error_handler_is_patient(clone, version, tmp_path):
    project = payments(tmp_path, version, "3.5.6")
    command = "mvn -B test -Dbarnabas.explore -Dbarnabas.explore.kinds=calls -Dbarnabas.explore.verbose"
    output = clone.shell(f"{command} -Dtest=HastyTest", project, code=1)
    assert ("[lost]" in output, "fail_calls" in replay_command(output)) == (True, True), output
    kept = tmp_path / "histories"
    options = "-Dtest=PatientTest -Dbarnabas.explore.roles=input=payments,test_table=notes"
    output = clone.shell(f"BARNABAS_KEEP_HISTORIES='{kept}' {command} {options}", project)
    assert re.search(r"fail_calls\S*: safe", output), output
    assert "new JVM" not in output
    without_fault = [json.loads(line) for line in min(kept.iterdir()).read_text().splitlines()]
    assert [event["target"] for event in without_fault if event["kind"] == "called"] == ["dataSource"]
    assert {event.get("group") for event in without_fault if event["kind"] == "declared"} == {
        None,
        "bookkeeping",
    }


def test_the_recipe_for_http_calls_fails_strict_mode_until_its_repeat_is_accepted(clone, version, tmp_path):
    project, sources = spring_project("notifier", tmp_path, version, "3.5.6", False)
    page = (ROOT / "docs/guides/testing-java.md").read_text()
    packages = (
        "barnabas.junit",
        "org.junit.jupiter.api",
        "org.springframework.boot.test.context",
        "org.springframework.test.context",
    )
    header = "package example;" + "".join(f"import {name}.*;" for name in packages)
    (sources / "NotifierTest.java").write_text(
        header + re.search(r"(?s)# HTTP calls.*?```java\n(.*?)```", page)[1]
    )
    command = "mvn -B test -Dbarnabas.explore.strict -Dbarnabas.explore.kinds=take_partitions"
    assert "accept='repeated,table=POST /orders'" in clone.shell(command, project, code=1)
    (project / "barnabas.toml").write_text('[explore]\naccept = ["repeated,table=POST /orders"]')
    assert "accepted: repeated,table=POST /orders" in clone.shell(command, project)
