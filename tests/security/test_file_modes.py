"""Under the usual umask, no command leaves records or secrets open to other users."""

import os
import stat
import sys

import pytest
from click.testing import CliRunner

from barnabas.cli.root import root
from barnabas.operations.launcher.local_cluster import Node
from barnabas.system.modes import close_folder
from barnabas.testing import KafkaBroker
from barnabas.tiered.store import DirectoryStore
from harness.batches import build_batch
from harness.broker import BarnabasBroker
from harness.wire import Wire
from tests.support.user_commands import run

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="Windows has no modes")


@pytest.fixture(autouse=True)
def usual_umask():
    before = os.umask(0o022)
    yield
    assert os.umask(before) == 0o022


def mode(path):
    return stat.S_IMODE(path.stat().st_mode)


def modes(folder):
    """Return the modes of a folder and of the files and folders in it."""
    return {mode(one) for one in (folder, *folder.rglob("*")) if not one.is_socket()}


def barnabas(*arguments, stdin=None):
    result = CliRunner().invoke(root, list(map(str, arguments)), input=stdin, catch_exceptions=False)
    assert result.exit_code == 0, result.output


def test_a_broker_closes_its_directory_and_neither_it_nor_a_repair_creates_an_open_file(tmp_path):
    broker = BarnabasBroker(tmp_path)
    broker.data_dir.mkdir(0o755)
    with broker, Wire(broker.port) as wire:
        wire.make_topic("t")
        assert wire.produce("t", build_batch([b"secret"])).error_code == 0
        assert modes(broker.data_dir) == {0o750, 0o640}
    assert f"closed {broker.data_dir} to other users" in broker.log_path.read_text()

    (segment,) = broker.data_dir.glob("t-0/*.log")
    segment.write_bytes(segment.read_bytes().replace(b"secret", b"SECRET"))
    (tmp_path / "kept").mkdir()
    barnabas("doctor", broker.data_dir, "--repair", "drop-batches", "--backup-to", tmp_path / "kept")
    (kept,) = (tmp_path / "kept").iterdir()
    assert b"SECRET" in next(kept.rglob("*.log")).read_bytes()
    assert modes(kept) == modes(broker.data_dir) == {0o750, 0o640}


@pytest.mark.parametrize(
    ("before", "after"), [(0o755, 0o750), (0o2775, 0o2770), (0o700, 0o700), (0o751, 0o751), (0o1777, 0o1777)]
)
def test_only_a_mode_that_a_umask_left_is_closed(tmp_path, before, after):
    tmp_path.chmod(before)
    assert (close_folder(str(tmp_path)), mode(tmp_path)) == (before != after, after)


@pytest.mark.skipif(sys.platform == "win32" or os.geteuid() != 0, reason="only root can change an owner")
def test_another_users_directory_keeps_its_mode(tmp_path):
    os.chown(tmp_path, 10001, 0)
    tmp_path.chmod(0o775)
    assert (close_folder(str(tmp_path)), mode(tmp_path)) == (False, 0o775)


def test_the_first_users_credentials_are_closed_but_not_the_folders_above_them(tmp_path):
    barnabas("users", "create", "admin", "--data-dir", tmp_path / "share/data", stdin="password")
    assert (modes(tmp_path / "share/data"), mode(tmp_path / "share")) == ({0o750, 0o640}, 0o755)


@pytest.mark.parametrize(
    ("umask", "wanted"), [(0o022, {0o750, 0o640}), (0o002, {0o770, 0o640}), (0o077, {0o700, 0o600})]
)
def test_a_remote_tier_in_a_directory_is_closed_and_the_umask_decides_about_the_group(
    tmp_path, umask, wanted
):
    os.umask(umask)
    DirectoryStore(tmp_path).put("cluster/topic/0/segment/0.log", b"secret")
    os.umask(0o022)
    assert modes(tmp_path / "cluster") == wanted


def test_the_folder_of_a_local_clusters_node_is_closed_whatever_its_program_creates(tmp_path):
    node = Node(tmp_path / "controller", ["true"], {})
    assert (node.process.wait(), modes(tmp_path / "controller")) == (0, {0o750, 0o640, 0o600})


@pytest.mark.extended
def test_a_test_broker_is_closed():
    with KafkaBroker() as kafka:
        data = kafka.brokers[0].data_dir
        assert (modes(data), mode(data.parent)) == ({0o750, 0o640}, 0o700)


@pytest.mark.extended
def test_the_users_command_keeps_its_umask():
    assert "0022" in run(sys.executable, "-m", "barnabas", "run", "--", "sh", "-c", "umask").stdout.split()
