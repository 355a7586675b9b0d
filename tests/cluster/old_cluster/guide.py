"""Runs the commands of docs/guides/migration.md on one broker of an OldCluster.

The guide's address and paths become the broker's, and `systemctl` stops it or starts it as either program.
"""

import re
import shlex
import subprocess
import sys
import textwrap
from pathlib import Path

from harness.cluster import BARNABAS, KAFKA, TIMEOUT_S
from harness.kafka_tools import ToolResult, shared_tools

PAGE = (Path(__file__).parents[3] / "docs/guides/migration.md").read_text()

_TOOLS = {
    "kafka-configs.sh": ".ConfigCommand",
    "kafka-delete-records.sh": ".DeleteRecordsCommand",
}
_KIND_OF_UNIT = {"kafka": KAFKA, "barnabas": BARNABAS}


def blocks(heading, language="sh"):
    """Return the code blocks in this language between a heading and the next one."""
    section = re.search(rf"(?ms)^#+ {heading}\n(.*?)(?=^#|\Z)", PAGE)[1]
    return [textwrap.dedent(block) for block in re.findall(rf"(?s)```{language}\n(.*?) *```", section)]


def barnabas(*arguments):
    command = [sys.executable, "-m", "barnabas", *map(str, arguments)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=TIMEOUT_S)
    return ToolResult(done.returncode, done.stdout, done.stderr)


def run(node, block, *, status=0):
    """Run a block's commands, which must all exit with `status`, and return the last one's output."""
    local = {
        "kafka1:9092": node.bootstrap,
        "/var/lib/kafka": node.data_dir,
        "/etc/kafka": node.directory,
        "/tmp": node.directory,
    }
    block = re.sub("|".join(local), lambda found: str(local[found[0]]), block.replace("\\\n", ""))
    output = ""
    for line in block.strip().splitlines():
        match shlex.split(re.sub(r"^sudo (-u kafka )?", "", line), comments=True):
            case ["systemctl", "disable", "--now", unit]:
                assert node.kind == _KIND_OF_UNIT[unit]
                node.stop()
                continue
            case ["systemctl", "enable", "--now", unit]:
                node.kind = _KIND_OF_UNIT[unit]
                node.start()
                continue
            case ["echo", text, ">", path]:
                Path(path).write_text(text)
                continue
            case ["barnabas", *arguments]:
                done = barnabas(*arguments)
            case [script, *arguments]:
                done = shared_tools().run(_TOOLS[script], *arguments)
        assert done.status == status, f"{line}\n{done.out}{done.err}"
        output = done.out
    return output
