"""Whatever faults, repairs and operators' commands came before, no replica serves a wrong record."""

import pytest

from tests.damage.random_histories import run_history
from tests.damage.world import Standalone, World
from tests.support.efforts import seeds


@pytest.mark.extended
@pytest.mark.parametrize("kind", [Standalone, World])
@pytest.mark.parametrize("seed", seeds(2, 60, 600))
def test_every_served_record_is_the_acknowledged_one(kind, seed, tmp_path, caplog):
    run_history(kind, seed, tmp_path, caplog)
