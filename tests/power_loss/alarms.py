"""Checks that a power loss that lost nothing acknowledged raises no alarm, at startup or in `doctor`."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from random import Random
from unittest.mock import patch

from barnabas.operations.offline.doctor import examination
from barnabas.operations.offline.doctor.directory import RootReport
from barnabas.operations.offline.doctor.findings import Severity
from harness.sim.disk import MemoryDisk
from tests.power_loss.machine import ROOT
from tests.power_loss.replay import listening
from tests.power_loss.run import PowerLossRun

WRITEBACK_EVERY = 25
"""The kernel writes everything in one of this many steps, so unsynced files can be stale, not just empty."""

REORDERED = "although intact batches follow"
"""The simulated disk can keep a later unsynced write and lose an earlier one. A failing disk leaves the same
bytes with acknowledged records in them, so tests/damage/test_true_alarms.py requires this warning.
"""


class DurableRun(PowerLossRun):
    """A run with the default flush settings, which `doctor` examines before and after each startup."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, durable=True)
        self.findings: list[str] = []
        self._writeback = Random(f"writeback {seed}")

    def _step(self) -> None:
        super()._step()
        if not self._writeback.randrange(WRITEBACK_EVERY):
            self.machine.disk.keep_all()

    def _start(self) -> None:
        if self.machine.disk.exists(f"{ROOT}/meta.properties"):
            self.findings += [f"before startup: {one}" for one in doctor_findings(self.machine.disk)]
        super()._start()
        self.findings += [f"after startup: {one}" for one in doctor_findings(self.machine.disk, live=True)]


def alarms_of(seed: int) -> list[str]:
    """Run one seed; return the broker's warnings and errors, and the findings that make `doctor` fail."""
    run = DurableRun(seed)
    with listening(logging.WARNING) as logged:
        run.run()
    return [one for one in logged if REORDERED not in one] + run.findings


def doctor_findings(disk: MemoryDisk, *, live: bool = False, root: str = ROOT) -> Iterator[str]:
    found = examination.Examination(roots=[RootReport(path=root)])
    with patch.multiple(
        examination,
        OsDisk=lambda: disk,
        _refuse_special_files=lambda _: None,
        _require_regular_files=lambda _: None,
    ):
        examination.examine_locked(found, jobs=1, live=live)
    for finding in found.all_findings():
        if finding.severity is not Severity.NOTE:
            yield f"{finding.severity.value} {finding.kind} {finding.file}: {finding.cause}"
