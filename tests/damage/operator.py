"""What an operator does to a simulated broker: runs `doctor`, and follows the advice in its log."""

import re
import shlex

from click.testing import CliRunner

from barnabas.cli.root import root
from tests.cluster.simulator import Loop
from tests.damage.world import ROOT, disk_with, files_of


def _write(files, folder):
    for path, content in files.items():
        (folder / path[1:]).parent.mkdir(parents=True, exist_ok=True)
        (folder / path[1:]).write_bytes(content)


def doctor(world, tmp_path, mode, node_id=1, options=()):
    """Run the command on a real copy of a stopped broker's files; return its exit code and output."""
    folder = tmp_path / f"{mode}-{len(list(tmp_path.iterdir()))}"
    _write(files_of(world.disks[node_id]), folder)
    result = CliRunner().invoke(root, ["doctor", f"{folder}{ROOT}", "-j", "1", "--repair", mode, *options])
    assert result.exit_code in (0, 1), result.output
    assert result.exception is None or isinstance(result.exception, SystemExit), result.exception
    inside = (path for path in (folder / ROOT[1:]).rglob("*") if path.is_file())
    repaired = {f"/{path.relative_to(folder).as_posix()}": path.read_bytes() for path in inside}
    world.disks[node_id] = disk_with(repaired, world.clock)
    return result.exit_code, result.output


def _last_report(text, partition):
    return "".join(re.findall(rf"{partition} (?:is not repaired|cannot be opened).*", text)[-1:])


def advice(text, partition):
    """Return the words of the command in the last report about a partition; none if it names no command."""
    return shlex.split("".join(re.findall("`(.*?)`", _last_report(text, partition))[:1]))


def copy_again(text, partition):
    """Return the `mv` of the guide's "Copying a replica again", if the last report refers to that."""
    found = re.search(r"Copying a replica again.* (\S+-stray)", _last_report(text, partition))
    return ["mv", f"{ROOT}/{partition}", f"{ROOT}/{found[1]}"] if found else []


def follow(world, node_id, command, tmp_path=None, copy_of=None):
    """Stop a broker, run a command of `advice`, and start it again. COPY has the logs of broker `copy_of`."""
    world.stop(node_id)
    if command[0] == "mv":
        world.disks[node_id].rename(*command[1:])
    else:
        assert command[:4] == ["barnabas", "doctor", ROOT, "--repair"], command
        copy = tmp_path / f"copy-{len(list(tmp_path.iterdir()))}"
        if copy_of is not None:
            _write(files_of(world.disks[copy_of]), copy)
        options = [word.replace("COPY", f"{copy}{ROOT}") for word in command[5:]]
        doctor(world, tmp_path, command[4], node_id, options)
    world.start(node_id)


class Operator:
    """Reads each broker's own log, and runs the command of its last message about a partition.

    Attributes:
        messages: by (broker, partition).
        commands: those that were run, with their broker.
    """

    def __init__(self, world, tmp_path, caplog, monkeypatch):
        self.world, self.tmp_path, self.messages, self.commands = world, tmp_path, {}, []
        turn = Loop.turn

        def watched(loop):
            before = len(caplog.records)
            turn(loop)
            for text in (one.getMessage() for one in caplog.records[before:]):
                if found := re.match(r"(\S+) is not repaired", text):
                    self.messages[loop.node_id, found[1]] = text

        monkeypatch.setattr(Loop, "turn", watched)

    def follow_next(self):
        """Run one command, a second time only if it was logged again; return whether there was any."""
        for (node_id, name), text in sorted(self.messages.items()):
            command = advice(text, name)
            is_current = node_id in self.world.brokers and name in map(
                str, self.world.services(node_id).logs.registry.damaged.reasons()
            )
            if command and is_current and self.commands.count((node_id, command)) < 2:
                del self.messages[node_id, name]
                self.commands.append((node_id, command))
                offline = re.search(r"broker (\d+) is offline too", text)
                follow(self.world, node_id, command, self.tmp_path, offline and int(offline[1]))
                return True
        return False
