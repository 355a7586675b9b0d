"""One emulated machine with a power switch. It reaches nothing; the host reaches it through loopback only."""

import base64
import json
import select
import signal
import socket
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psutil

from harness.waiting import retry, wait_until

TIMEOUT_S = 900
"""For a boot or a command. Emulation is 10 to 30 times slower than the host."""

EMULATION = (
    "-accel", "tcg,tb-size=512", "-cpu", "Westmere", "-smp", "1", "-m", "2048",
    # The guest's clock follows its instructions, so a busy host makes nothing time out in the guest.
    "-icount", "shift=1",
    "-nodefaults", "-display", "none", "-no-reboot", "-device", "virtio-rng-pci",
)  # fmt: skip
KERNEL_ARGUMENTS = (
    "root=/dev/vda rootfstype=ext4 rw console=ttyS0 quiet net.ifnames=0 tsc=reliable "
    "mitigations=off cryptomgr.notests init_on_alloc=0 nokaslr norandmaps audit=0 highres=off"  # for speed
)


def new_disk(path: Path, size: str) -> Path:
    """Create an empty disk. QEMU keeps qcow2's tables in memory, so a cut also loses unflushed new blocks."""
    subprocess.run(
        ["qemu-img", "create", "-q", "-f", "qcow2", "-o", "cluster_size=4k", path, size], check=True
    )
    return path


def overlay(base: Path, path: Path) -> Path:
    """Create a disk that begins with the contents of `base`, and never changes that."""
    subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", base, path], check=True)
    return path


@dataclass(frozen=True, slots=True)
class Finished:
    status: int
    stdout: str
    stderr: str


class Guest:
    """A Debian with systemd. Its disks keep their contents from one boot to the next.

    Args:
        system: what `system.system` returns.
        disks: /dev/vdb, which is mounted on /opt, then /dev/vdc and so on. Files in qcow2 format end in that.
        ports: from a port of the host's 127.0.0.1 to one of the guest.
    """

    def __init__(
        self, folder: Path, system: Path, disks: Sequence[Path], ports: Mapping[int, int] | None = None
    ) -> None:
        self._agent_path, self._console = folder / "agent", folder / "console.log"
        forwards = "".join(
            f",hostfwd=tcp:127.0.0.1:{outer}-:{inner}" for outer, inner in (ports or {}).items()
        )
        self._command: list[str | Path] = [
            "qemu-system-x86_64", *EMULATION, "-append", KERNEL_ARGUMENTS,
            "-kernel", system / "vmlinuz", "-initrd", system / "initrd",
            "-nic", f"user,model=virtio-net-pci,restrict=on,ipv6=off{forwards}",
            "-chardev", f"file,id=console,append=on,path={self._console}", "-serial", "chardev:console",
            "-chardev", f"socket,id=agent,server=on,wait=off,path={self._agent_path}",
            "-device", "virtio-serial-pci",
            "-device", "virtserialport,chardev=agent,name=org.qemu.guest_agent.0",
        ]  # fmt: skip
        for disk in (overlay(system / "root.img", folder / "root.qcow2"), *disks):
            form = "qcow2" if disk.suffix == ".qcow2" else "raw"
            # A flush reaches the host's page cache, which outlives QEMU and so stands for the medium.
            options = "if=virtio,cache=unsafe,file.locking=off,detect-zeroes=on"
            self._command += ["-drive", f"file={disk},format={form},{options}"]

    def boot(self) -> None:
        """Switch the machine on, and wait until systemd has started all units."""
        self.switch_on()
        assert self.run("systemctl is-system-running --wait || systemctl --failed") == "running"

    def switch_on(self) -> None:
        """Return once the disks are mounted and commands can run. The services are then starting."""
        self._agent_path.unlink(missing_ok=True)
        self._process = subprocess.Popen(self._command, stdin=subprocess.DEVNULL)
        self._agent = socket.socket(socket.AF_UNIX)
        self._replies = self._agent.makefile("rb")
        retry(lambda: self._agent.connect(str(self._agent_path)), OSError)
        self._agent.settimeout(TIMEOUT_S)
        self._wait_for_agent()

    def _wait_for_agent(self) -> None:
        """The guest discards what arrives before its agent runs, so ask until a reply comes."""

        def has_replied() -> bool:
            self._agent.sendall(b'{"execute": "guest-ping"}\n')
            return bool(select.select([self._agent], [], [], 1)[0])

        wait_until(has_replied, self._console_tail, TIMEOUT_S)
        self._agent.sendall(b'{"execute": "guest-sync", "arguments": {"id": 1}}\n')
        while self._reply() != {"return": 1}:
            pass

    def _console_tail(self) -> str:
        return self._console.read_text(errors="replace")[-3000:]

    def _reply(self) -> Any:
        line = self._replies.readline()
        assert line, f"the guest has stopped:\n{self._console_tail()}"
        return json.loads(line)

    def cut_power(self) -> None:
        """Lose the guest's memory with its page cache, and whatever QEMU has not written."""
        self._process.kill()
        self._process.wait()
        self._replies.close()
        self._agent.close()

    def reboot(self) -> None:
        self.start("systemctl reboot")
        self._process.wait(TIMEOUT_S)
        self.cut_power()
        self.boot()

    @contextmanager
    def frozen(self) -> Iterator[None]:
        """Stop the machine. A copy of a disk is then what `cut_power` would leave at this moment."""
        threads = Path(f"/proc/{self._process.pid}/task")

        def has_stopped() -> bool:
            states = (psutil.Process(int(thread.name)).status() for thread in threads.iterdir())
            with suppress(psutil.NoSuchProcess):
                return set(states) == {psutil.STATUS_STOPPED}
            return False

        self._process.send_signal(signal.SIGSTOP)
        try:
            wait_until(has_stopped, "QEMU's threads to stop")
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def _ask(self, command: str, arguments: Mapping[str, object]) -> Any:
        self._agent.sendall(json.dumps({"execute": command, "arguments": arguments}).encode() + b"\n")
        reply = self._reply()
        assert "return" in reply, reply
        return reply["return"]

    def start(self, script: str, stdin: bytes = b"") -> int:
        """Start a script in a new root shell, which ends at the first failure. Return its pid."""
        arguments = {
            "path": "/bin/bash",
            "arg": ["-e", "-o", "pipefail", "-c", script],
            "env": ["HOME=/root", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin", "LANG=C.UTF-8"],
            "capture-output": True,
        }
        if stdin:
            arguments["input-data"] = base64.b64encode(stdin).decode()
        return int(self._ask("guest-exec", arguments)["pid"])

    def finished(self, pid: int) -> Finished | None:
        """Return a script's result, once, or None while it runs."""
        found = self._ask("guest-exec-status", {"pid": pid})
        if not found["exited"]:
            return None
        assert not found.get("out-truncated")
        stdout, stderr = (base64.b64decode(found.get(name, "")) for name in ("out-data", "err-data"))
        status = found["exitcode"] if "exitcode" in found else -found["signal"]
        return Finished(status, stdout.decode(errors="replace"), stderr.decode(errors="replace"))

    def attempt(self, script: str, stdin: bytes = b"") -> Finished:
        pid, deadline, pause_s = self.start(script, stdin), time.monotonic() + TIMEOUT_S, 0.1
        while (found := self.finished(pid)) is None:
            assert time.monotonic() < deadline, f"not within {TIMEOUT_S} s: {script}"
            time.sleep(pause_s)
            pause_s = min(pause_s * 1.2, 1.5)  # each question takes the guest's time
        return found

    def run(self, script: str, stdin: bytes = b"") -> str:
        """Return the output of a script that must succeed."""
        found = self.attempt(script, stdin)
        assert found.status == 0, f"{script}\n{found.stdout[-3000:]}\n{found.stderr}"
        return found.stdout.strip()

    def __enter__(self) -> Guest:
        try:
            self.boot()
        except BaseException:
            self.cut_power()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.cut_power()
