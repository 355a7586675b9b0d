"""How often a restore and a repair read a broker's segments."""

import shutil
from collections import Counter

import pytest

from barnabas.operations.backup.restoring import restore
from barnabas.system.disk import OsDisk
from tests.backup.support import take
from tests.damage.files_on_disk import append, batch, create, doctor, segment, serving, zero


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    """A broker with the topics `orders` and `other`, and its backup."""
    folder = tmp_path_factory.mktemp("original")
    with serving(folder / "data") as (_, wire):
        create(wire)
        append(wire, range(100))
        wire.make_topic("other")
        wire.append("other", batch(0))
    take([folder / "data"], folder / "backup")
    return folder


@pytest.fixture
def opened(monkeypatch):
    """How often each segment of `other` is opened for reading, by path."""
    counts, open_readonly = Counter(), OsDisk.open_readonly

    def counting(disk, path):
        if "/other-0/" in path and path.endswith(".log"):
            counts[path] += 1
        return open_readonly(disk, path)

    monkeypatch.setattr(OsDisk, "open_readonly", counting)
    return counts


def test_a_restore_reads_the_backup_once_and_shows_progress_first(original, tmp_path, opened):
    seen = []
    restore(
        str(original / "backup"), [str(tmp_path / "data")], owner=None,
        on_progress=lambda *_: seen.append(opened.total()),
    )  # fmt: skip
    of_backup = [count for path, count in opened.items() if path.startswith(str(original))]
    assert (seen[0], of_backup) == (0, [1])


@pytest.mark.parametrize("way", ["drop-batches", "--copy-from", "--restore", "missing"])
def test_a_repair_reads_other_partitions_once(original, tmp_path, opened, way):
    data, copy = shutil.copytree(original / "data", tmp_path / "data"), original / "backup/orders-0"
    shutil.rmtree(segment(data, 0).parent) if way == "missing" else zero(data, 40)
    options = ["--repair", "drop-batches", "--partition", "orders-0"]
    if way == "--copy-from":
        options += [way, copy]
    assert doctor(data, *([way, copy] if way == "--restore" else options))[0] == 0
    assert list(opened.values()) == [1]
