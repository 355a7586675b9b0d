"""Healthy, busy groups of real clients raise no alarm while their members are restarted."""

import time
from contextlib import ExitStack

import pytest

from barnabas.client import admin, groups
from harness import broker as barnabas_broker
from tests.diagnosis.stage import CLIENTS, SETTINGS, Stage, causes, explain

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.timeout(1800)]


def test_ten_minutes_of_rolling_restarts_leave_no_lasting_finding(tmp_path):
    with barnabas_broker.running(tmp_path, SETTINGS) as broker, ExitStack() as stack:
        stages = {
            "-".join(kind): stack.enter_context(Stage(broker.bootstrap, tmp_path, *kind)) for kind in CLIENTS
        }
        for name, stage in stages.items():
            admin.create_topic(stage.cluster, name, partitions=3)
            stage.fed += [(name, number) for number in range(3)]
            for number in range(3):
                stage.send(f"start {name}-{number} {name} {name} auto")
        for name, stage in stages.items():
            stage.wait_for(name, lambda group: len(group.members) == 3)
        previous, passing = set(), []
        turn, end_s = 0, time.monotonic() + 600
        # Turns take longer on a busy machine. In 14 of them, each member is restarted twice.
        while time.monotonic() < end_s or turn < 14:
            for name, stage in stages.items():
                member = f"{name}-{turn // 2 % 3}"
                if turn >= 2:
                    stage.send(f"start {member} {name} {name} auto" if turn % 2 else f"stop {member}")
            time.sleep(10)
            results = {name: explain(broker.bootstrap, name) for name in stages}
            found = {(name, cause) for name, result in results.items() for cause in causes(result)}
            assert not found & previous, results
            previous = found
            passing += found
            turn += 1
        print(f"{len(passing)} findings in {turn * len(stages)} diagnoses: {passing}")
        for name, stage in stages.items():
            assert min(groups.committed_offsets(stage.cluster, name).values()) > 1000
