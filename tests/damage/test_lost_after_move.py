"""A lost partition is created once, although a move has left its name in two directories' checkpoints."""

import shutil

from tests.damage.files_on_disk import TOPIC, append, create, doctor, serving


def test_a_lost_partition_that_two_checkpoints_name_is_created_once(tmp_path):
    roots = tmp_path / "one", tmp_path / "two"
    with serving(",".join(map(str, roots))) as (_, wire):
        create(wire)
        append(wire, range(10))
    (log,) = tmp_path.glob(f"*/{TOPIC}-0")
    (other,) = set(roots) - {log.parent}
    (other / "recovery-point-offset-checkpoint").write_text(f"0\n1\n{TOPIC} 0 5\n")
    shutil.rmtree(log)
    assert doctor(*roots, "--repair", "drop-batches")[0] == 0
    assert [root / log.name for root in roots if (root / log.name).exists()] == [log]
