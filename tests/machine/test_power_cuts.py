"""Power cuts on ext4 and XFS. The guest's broker writes; a broker on the host recovers each frozen copy."""

import shutil
import subprocess
import sys
import time
from collections import Counter
from contextlib import contextmanager

import pytest

from barnabas.storage.backup_marks import INCOMPLETE
from barnabas.storage.expiry_hold_file import HOLD_FILE
from harness.broker import BarnabasBroker
from harness.ports import reserved_port
from tests.machine.cuts import Cutter
from tests.machine.guest import TIMEOUT_S, Guest, overlay
from tests.machine.operating import (
    BACKUPS,
    DATA,
    KILL_FOR_A_REFUSED_CALL,
    follow,
    journal,
    mount_new_disk,
    warnings_in,
)
from tests.machine.workload import Workload, read_all, wrong_streams

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3600)]

LOAD_CUTS, PHASE_CUTS = 24, 10
"""For each file system: under load, and during each of a backup, a recovery and a restore."""

SETTINGS = {
    "auto.create.topics.enable": "false",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
    "log.dir.reserved.bytes": "262144",
    # A busy guest's clock runs several times slower than the host's, and a load lasts only seconds in it.
    "log.cleaner.backoff.ms": "200",
    "log.segment.delete.delay.ms": "500",
    "log.flush.offset.checkpoint.interval.ms": "2000",
}
EARLY_WRITEBACK = """
modprobe xfs
sysctl --quiet vm.dirty_expire_centisecs=100 vm.dirty_writeback_centisecs=50 fs.xfs.xfssyncd_centisecs=100
"""
"""So that a copy also has data that nobody synced, and XFS need not replay the whole load to mount it."""

UNIT = "/etc/systemd/system/barnabas.service"

WAIT = """
until [ "$(ss -Htln sport 9092)" ] && kcat -b 10.0.2.15:9092 -L > /dev/null; do
  [ "$(systemctl show --value --property NRestarts barnabas)" = 0 ] || { journalctl -u barnabas; exit 1; }
  sleep 1
done
"""


class Node:
    """A guest with the guide's installation and unit, and with disks for data and backups."""

    def __init__(self, folder, debian_system, releases, port):
        self.address = f"127.0.0.1:{port}"
        opt = overlay(releases, folder / "opt.qcow2")
        self.cutter = Cutter(folder, lambda disks: Guest(folder, debian_system, [opt, *disks], {port: 9092}))
        self.guest = self.cutter.guest

    def set_up(self, file_system, options):
        self.guest.run(EARLY_WRITEBACK)
        mount_new_disk(self.guest, "/dev/vdc", file_system, DATA)
        mount_new_disk(self.guest, "/dev/vdd", file_system, BACKUPS)
        follow(self.guest, "new", "Install")
        listeners = {
            "listeners": "PLAINTEXT://10.0.2.15:9092",
            "advertised.listeners": f"PLAINTEXT://{self.address}",
        }
        lines = "".join(
            f"{key}={text}\n" for key, text in (SETTINGS | listeners | {"log.dirs": DATA}).items()
        )
        self.guest.run("cat > /etc/barnabas/server.properties", lines.encode())
        self.guest.run(
            f"{KILL_FOR_A_REFUSED_CALL}\nchown barnabas {BACKUPS}\n"
            f"sed '/^ExecStart=/s/$/ {options}/' /opt/clones/new/deploy/barnabas.service > {UNIT}\n"
            "systemctl daemon-reload\n"
            f"systemctl enable barnabas; sync; systemctl start barnabas{WAIT}"
        )

    def cuts_under_load(self, workload, count):
        cuts = []
        for _ in range(count):
            steps = sum(workload.progress().values()) + self.cutter.chance.randrange(10, 60)
            while sum(workload.progress().values()) < steps:
                time.sleep(0.05)
            cuts.append(self.cutter.cut("load", workload.progress))
        return cuts


@contextmanager
def started(folder, debian_system, releases, file_system, options=""):
    with reserved_port() as port:
        node = Node(folder, debian_system, releases, port)
        with node.guest:
            node.set_up(file_system, options)
            yield node
    shutil.rmtree(folder)  # only a failure's disks are worth their space


def barnabas(*arguments):
    command = [sys.executable, "-m", "barnabas", *arguments]
    output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    return subprocess.run(command, **output, timeout=TIMEOUT_S, check=False)


def recover(data):
    """Return what a broker serves from a copy of a data directory, and what it and `doctor` complain of."""
    complaints = []
    copy = data.with_name(f"{data.name}-served")
    subprocess.run(["cp", "--archive", data, copy], check=True)
    if (before := barnabas("doctor", copy)).returncode:
        complaints.append(f"doctor before the startup: {before.stdout}")
    (copy / HOLD_FILE).unlink(missing_ok=True)  # a backup's hold warns once the cleaner has work
    broker = BarnabasBroker(copy.with_name(f"{data.name}-log"), data_dir=copy, overrides=SETTINGS)
    broker.start(120)
    try:
        found = read_all(broker.bootstrap)
    finally:
        broker.stop(120)
    if (after := barnabas("doctor", copy)).returncode:
        complaints.append(f"doctor after the startup: {after.stdout}")
    return found, complaints + warnings_in(broker.log_path.read_text())


def data_problems(data, progress):
    found, complaints = recover(data)
    return [*complaints, *wrong_streams(found, progress, progress)]


def backup_problems(folder, began, progress):
    """A backup with its final name is whole. Any other copy is empty, refused or whole."""
    problems = []
    for copy in [path for path in folder.iterdir() if path.name != "lost+found"]:
        if copy.name != "backup" and (copy / INCOMPLETE).exists():
            assert_is_refused(copy, "did not finish")
        elif copy.name == "backup" or any(copy.iterdir()):
            found, complaints = recover(copy)
            problems += [*complaints, *wrong_streams(found, began, progress)]
    return problems


def assert_is_refused(data, reason):
    refusal = barnabas("serve", "--data-dir", data, "--listen", "127.0.0.1:0")
    assert refusal.returncode == 1
    assert reason in refusal.stdout.replace(str(data), ""), refusal.stdout


def restore_outcome(data, backup, states):
    """Return which of the states a cut restore left, and its problems."""
    is_refused = (data / INCOMPLETE).exists()
    if is_refused:
        assert_is_refused(data, "did not finish")
        assert barnabas("restore", backup, data).returncode == 0
    found, complaints = recover(data)
    outcome = next((name for name, state in states.items() if state == found), "wrong")
    if outcome == "restored":
        (replaced,) = data.glob("__barnabas_replaced-*")
        if recover(replaced.rename(data.with_name("replaced")))[0] != states["old"]:
            complaints.append("the replaced data is not the old state")
    elif outcome == "wrong" or is_refused:
        complaints.append(f"the state is {outcome}")
    return "refused" if is_refused else outcome, complaints


@pytest.mark.parametrize(
    "file_system", [pytest.param(name, marks=pytest.mark.xdist_group(name)) for name in ("ext4", "xfs")]
)
def test_a_cut_loses_nothing_acknowledged_and_raises_no_alarm(file_system, tmp_path, debian_system, releases):
    with started(tmp_path, debian_system, releases, file_system) as node:
        guest, cutter, cuts = node.guest, node.cutter, {}
        with Workload(node.address) as workload:
            cuts["load"] = node.cuts_under_load(workload, LOAD_CUTS)
            began = workload.progress()
            with cutter.cutting_at_writes("backups", "backup", PHASE_CUTS, workload.progress) as cuts[
                "backup"
            ]:
                guest.run(f"runuser -u barnabas -- barnabas backup {DATA} {BACKUPS}/backup")
            problems = {"before the cut": warnings_in(journal(guest))}
            with guest.frozen():
                last = workload.progress()
                guest.cut_power()

        guest.switch_on()
        with cutter.cutting_at_writes("data", "recovery", PHASE_CUTS, lambda: last) as cuts["recovery"]:
            guest.run(WAIT)
        states = {"old": read_all(node.address)}
        problems["the real cut"] = [*wrong_streams(states["old"], last, last), *warnings_in(journal(guest))]
        assert "unclean shutdown" in journal(guest)
        assert guest.run("systemctl show --value --property NRestarts barnabas") == "0"
        guest.run(f"systemctl stop barnabas; barnabas doctor {DATA}")

        with cutter.cutting_at_writes("data", "restore", PHASE_CUTS, lambda: last) as cuts["restore"]:
            guest.run(f"barnabas restore {BACKUPS}/backup {DATA}")

        for cut in (*cuts["load"], *cuts["backup"], *cuts["recovery"]):
            problems[cut.folder.name] = data_problems(cutter.files(cut, "data"), cut.progress)
        for cut in cuts["backup"]:
            problems[cut.folder.name] += backup_problems(cutter.files(cut, "backups"), began, cut.progress)
        backup = cuts["backup"][-1].folder / "backups/backup"
        shutil.copytree(backup, tmp_path / "backup")
        states["restored"] = recover(tmp_path / "backup")[0]
        assert states["restored"] != states["old"]
        outcomes = []
        for cut in cuts["restore"]:
            outcome, problems[cut.folder.name] = restore_outcome(cutter.files(cut, "data"), backup, states)
            outcomes.append(outcome)

        counts = {phase: len(found) for phase, found in cuts.items()}
        torn = sum("an unfinished write" in log.read_text() for log in tmp_path.glob("*/data-log/broker.log"))
        print("steps:", last, "cuts:", counts, "with a torn log:", torn, "restores:", Counter(outcomes))
        assert {name: found for name, found in problems.items() if found} == {}
        assert (outcomes[0], outcomes[-1]) == ("old", "restored")
        assert sum(counts.values()) >= 50
        data = cuts["load"][-1].folder / "data"
        assert "compacted 0 " in (data / "cleaner-offset-checkpoint").read_text()


@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
def test_with_no_sync_a_cut_loses_something_and_the_broker_still_starts(
    file_system, tmp_path, debian_system, releases
):
    with started(tmp_path, debian_system, releases, file_system, "--no-sync") as node:
        with Workload(node.address) as workload:
            cuts = node.cuts_under_load(workload, 4)
        node.guest.run("systemctl stop barnabas")
        lost = []
        for cut in cuts:
            found, _ = recover(node.cutter.files(cut, "data"))
            lost.append(wrong_streams(found, cut.progress, cut.progress))
        print("lost:", lost)
        assert any("Records" in streams for streams in lost)
