"""The paths of the image's programs. `python -m barnabas.cli.container.links ROOT` creates them below ROOT.

Each is a link to one launcher, and main.py chooses the program by the link's name.
"""

import sys
from pathlib import Path
from typing import Final

TOOLS: Final = {
    "kafka-topics": ("topics", "command", "topics"),
    "kafka-console-producer": ("console", "producer", "produce"),
    "kafka-console-consumer": ("console", "consumer", "consume"),
    "kafka-broker-api-versions": ("cluster", "api_versions", "cluster describe"),
    "kafka-cluster": ("cluster", "cluster_tool", "cluster describe"),
    "cub": ("cluster", "cub", "wait"),
}
"""Script -> its module, its click command, and the barnabas command for what it does not support."""

UNTRANSLATED: Final = {
    "kafka-acls": "acls",
    "kafka-configs": "configs",
    "kafka-consumer-groups": "groups",
    "kafka-get-offsets": "topics describe",
    "kafka-metadata-quorum": "cluster describe",
    "kafka-storage": "serve",
}
"""Script -> the barnabas command that its error message names."""

START_SCRIPTS: Final = (
    "/etc/confluent/docker/run",
    "/etc/kafka/docker/run",
    "/opt/bitnami/scripts/kafka/run.sh",
    "/usr/bin/start-kafka.sh",
)
_OTHER_PATHS: Final = (
    "/opt/barnabas/libexec/entrypoint",
    "/opt/barnabas/libexec/healthcheck",
    "/opt/bitnami/scripts/kafka/entrypoint.sh",
)
_TOOL_DIRS: Final = ("/usr/bin", "/bin", "/opt/kafka/bin", "/opt/bitnami/kafka/bin")


def install(root: Path) -> None:
    """Write the launcher and its links below the absolute path `root`."""
    launcher = root / "opt/barnabas/libexec/launcher"
    launcher.parent.mkdir(parents=True, exist_ok=True)
    launcher.write_text(
        f"#!{sys.executable}\nfrom barnabas.cli.container.main import main\nmain()\n", "utf-8"
    )
    launcher.chmod(0o755)
    names = [f"{name}{suffix}" for name in (*TOOLS, *UNTRANSLATED) for suffix in ("", ".sh")]
    scripts = [f"{folder}/{name}" for folder in _TOOL_DIRS for name in names]
    for path in (*scripts, *START_SCRIPTS, *_OTHER_PATHS):
        link = root / path.lstrip("/")
        link.parent.mkdir(parents=True, exist_ok=True)
        if not link.is_symlink():  # /bin may be /usr/bin
            link.symlink_to(launcher)


if __name__ == "__main__":
    install(Path(sys.argv[1]).absolute())
