"""The pytest plugin behind `--cpu-times`: the CPU time of each test, with the processes that it uses.

Unlike durations, these hardly depend on other workers. A shared fixture counts for its first test.
"""

from collections import Counter
from collections.abc import Generator
from contextlib import suppress

import psutil
import pytest


def _tree_cpu_s() -> float:
    own, total_s = psutil.Process(), 0.0
    for process in (own, *own.children(recursive=True)):
        with suppress(psutil.Error):
            times = process.cpu_times()
            total_s += times.user + times.system + times.children_user + times.children_system
    return total_s


class CpuTimes:
    def __init__(self, shown: int) -> None:
        self._shown = shown
        self._before_s = 0.0
        self._by_function: Counter[str] = Counter()

    def pytest_collection_finish(self) -> None:
        self._before_s = _tree_cpu_s()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_teardown(self, item: pytest.Item) -> Generator[None]:
        try:
            return (yield)
        finally:
            before_s, self._before_s = self._before_s, _tree_cpu_s()
            item.user_properties.append(("cpu_s", max(0.0, self._before_s - before_s)))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        function = report.nodeid.partition("[")[0].partition("@")[0]
        self._by_function[function] += dict(report.user_properties).get("cpu_s", 0)

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        terminalreporter.write_sep("=", f"{self._by_function.total():.0f} s of CPU time in tests")
        for function, cpu_s in self._by_function.most_common(self._shown):
            terminalreporter.write_line(f"{cpu_s:7.2f} s  {function}")
