"""After one or two everyday accidents, an operator who follows our advice loses no intact record.

A seed picks the topic, the backup, the accidents and the operator's choices. A failure prints all of them,
with the brokers' messages and each command's output.
"""

import pytest

from tests.damage.campaign.runs import run_seed, runs_kafka
from tests.support.efforts import seeds


def _marked(case):
    """Add the marks of a test with Apache Kafka to the seeds that run it."""
    if isinstance(case, int):
        case = pytest.param(case)
    (seed,) = case.values
    if not runs_kafka(seed):
        return case
    return pytest.param(seed, marks=[*case.marks, pytest.mark.java, pytest.mark.interop])


@pytest.mark.extended
@pytest.mark.parametrize("seed", [_marked(case) for case in seeds(20, 300, 3000)])
def test_an_operator_who_follows_the_advice_loses_no_intact_record(seed, tmp_path):
    run_seed(seed, tmp_path)
