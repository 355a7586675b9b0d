"""A seed fixes a run of the random damage tests, so that a failure can be repeated in another process."""

import hashlib
import io
import json
import logging
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.damage.campaign.runs import run_seed
from tests.damage.campaign.segments import digests
from tests.damage.random_histories import run_history
from tests.damage.world import Standalone, World
from tests.support.efforts import seeds


class _Log(io.StringIO):
    """Stands in for `caplog`."""

    text = property(io.StringIO.getvalue)


def final_files(seed, folder):
    """Return a digest of each file that the histories of a seed leave, and of the campaign's segments."""
    found, log = {}, _Log()
    logging.getLogger().addHandler(logging.StreamHandler(log))
    for kind in (Standalone, World):
        for node_id, files in run_history(kind, seed, folder, log, rounds=4).items():
            for path, content in files.items():
                found[f"{kind.__name__} {node_id} {path}"] = hashlib.sha256(content).hexdigest()
    (site := folder / "campaign").mkdir()
    run_seed(seed, site)
    for partition in site.glob("broker-*/data/*-0"):
        for name, digest in digests(partition).items():
            if name.endswith(".log") and not partition.name.startswith("__cluster"):
                found[f"{partition.relative_to(site)}/{name}"] = digest
    return found


@pytest.mark.parametrize("seed", seeds(0, 4, 30))
def test_a_seed_leaves_the_same_files_whatever_the_hash_seed(seed, tmp_path):
    def run(hash_seed):
        (folder := tmp_path / hash_seed).mkdir()
        command = [sys.executable, "-m", __name__, str(seed), str(folder)]
        environment = os.environ | {"PYTHONHASHSEED": hash_seed}
        return json.loads(subprocess.check_output(command, cwd=Path(__file__).parents[2], env=environment))

    assert run("1") == run("2")


if __name__ == "__main__":
    json.dump(final_files(int(sys.argv[1]), Path(sys.argv[2])), sys.stdout)
