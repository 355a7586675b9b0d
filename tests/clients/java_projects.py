"""Maven projects with Spring Boot as their parent, made from the sources in `projects/`."""

import shutil
from pathlib import Path

PROJECTS = Path(__file__).with_name("projects")
ONE_FAULT = "-Dbarnabas.explore -Dbarnabas.explore.kinds=requests -Dbarnabas.explore.budget=1"


def dependency(group, artifact, version=None):
    version = f"<version>{version}</version>" if version else ""
    return f"<dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId>{version}</dependency>"


def spring_project(name, folder, version, boot, has_kafka_test, more=()):
    project = shutil.copytree(PROJECTS / name, folder / "project")
    dependencies = [
        dependency("barnabas", "barnabas-junit", version),
        dependency("org.springframework.boot", "spring-boot-starter-test"),
        dependency("org.springframework.boot", "spring-boot-starter-kafka")
        if boot >= "4"
        else dependency("org.springframework.kafka", "spring-kafka"),
        *more,
    ]
    if has_kafka_test:
        dependencies.append(dependency("org.springframework.kafka", "spring-kafka-test"))
    pom = (PROJECTS / "spring/pom.xml").read_text()
    java = 25 if boot >= "3.5" else 17  # older ones cannot scan the classes of Java 25
    (project / "pom.xml").write_text(pom.format(boot=boot, java=java, dependencies="".join(dependencies)))
    return project, project / "src/test/java/example"
