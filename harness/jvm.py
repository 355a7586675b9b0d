"""Builds command lines for Java programs on Apache Kafka's class path."""

from pathlib import Path

from harness import toolchain

SIMPLE_LOGGER = "-Dorg.slf4j.simpleLogger"


def java(main_class: str, *arguments: str, classes: Path | None = None, archive: str = "tool") -> list[str]:
    """Return the command that runs `main_class`.

    Args:
        classes: a folder of compiled classes to add to Apache Kafka's class path.
        archive: the name of the shared class archive; unused with `classes`.
    """
    classpath = toolchain.kafka_classpath() + (f":{classes}" if classes else "")
    # A shared class archive does not support directories on the class path.
    archive_flags = [] if classes else toolchain.shared_archive_flags(archive)
    return [
        toolchain.java_command(),
        "-Xmx512m",
        *toolchain.JVM_FLAGS,
        *archive_flags,
        f"{SIMPLE_LOGGER}.defaultLogLevel=warn",
        "-cp",
        classpath,
        main_class,
        *arguments,
    ]
