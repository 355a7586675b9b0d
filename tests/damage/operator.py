"""What an operator does to a simulated broker: runs `doctor`, and follows the advice in its log."""

import re
import shlex

from click.testing import CliRunner

from barnabas.cli.root import root
from tests.damage.world import ROOT, disk_with, files_of


def doctor(world, tmp_path, mode, node_id=1):
    """Run the command on a real copy of a stopped broker's files; return its exit code and output."""
    folder = tmp_path / f"{mode}-{len(list(tmp_path.iterdir()))}"
    for path, content in files_of(world.disks[node_id]).items():
        (folder / path[1:]).parent.mkdir(parents=True, exist_ok=True)
        (folder / path[1:]).write_bytes(content)
    result = CliRunner().invoke(root, ["doctor", f"{folder}{ROOT}", "-j", "1", "--repair", mode])
    assert result.exit_code in (0, 1), result.output
    assert result.exception is None or isinstance(result.exception, SystemExit), result.exception
    inside = (path for path in (folder / ROOT[1:]).rglob("*") if path.is_file())
    repaired = {f"/{path.relative_to(folder).as_posix()}": path.read_bytes() for path in inside}
    world.disks[node_id] = disk_with(repaired, world.clock)
    return result.exit_code, result.output


def advice(text, partition):
    """Return the words of the command in the last report about a partition; none if it names no command."""
    reports = re.findall(rf"{partition} (?:is not repaired|cannot be opened).*", text)
    return shlex.split("".join(re.findall("`(.*?)`", "".join(reports[-1:]))[:1]))


def follow(world, node_id, command, tmp_path=None):
    """Stop a broker, run a command of `advice`, and start it again."""
    world.stop(node_id)
    if command[0] == "mv":
        world.disks[node_id].rename(*command[1:])
    else:
        assert command[:4] == ["barnabas", "doctor", ROOT, "--repair"], command
        doctor(world, tmp_path, command[4], node_id)
    world.start(node_id)
