"""Shared fixtures (Apache Kafka and Barnabas brokers), the handling of marks, and test scheduling."""

import fcntl
import gc
import logging
import re
import shlex
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from harness import confinement, ports, toolchain
from harness.areas import AREAS, area_of
from harness.broker import LONG_RUNNING, BarnabasBroker
from harness.kafka import ApacheKafka, running
from tests.cpu_times import CpuTimes
from tests.interop import matrix
from tests.support.efforts import EFFORT, FIRST_FRESH_SEED
from tests.tiers import quick_tier, spare_repeats

# No deadlines: timing on a busy machine says nothing about the code.
settings.register_profile("patient", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("seeded", settings.get_profile("patient"), derandomize=True)
settings.load_profile("seeded")

TESTS = Path(__file__).parent

collect_ignore = ["checks"]
"""`./dev check` runs these."""

GROUPED_FOLDERS = ("crash", "golden", "interop", "net", "oracle", "power_loss")
"""With several workers, tests of one folder share a worker, hence its brokers and its JVM."""

FILE_GROUPS = {
    "clients": (
        "test_administration", "test_fetch_session_clients", "test_idle_consumers", "test_kafkajs",
        "test_kcat", "test_matrix", "test_parked_consumers",
    ),
    "groups": ("test_groups", "test_group_tools", "test_stream_processing"),
}  # fmt: skip
"""Files in tests/interop that get their own groups, because they share client processes or group members."""

ORACLE_FILES = ("_oracle", "_takeover")
"""Suffixes of files in tests/interop that mostly wait for Apache Kafka; they form their own group."""

LONGEST_FIRST = (
    "release", "release-wine", "release-one_dependency",  # only with --slow
    "machine-docker", "machine-systemd",  # the same
    "clients", "interop", "cluster-faults", "oracle", "transactions", "groups", "crash", "net", "golden",
    "compaction", "power_loss", "testing-exploration", "cluster-simulation", "unit-cli-doctor-doctor_command",
    "server-route_loads",
    "server-most_partitions", "backup-running_clients",
)  # fmt: skip
"""Groups that take 30 s or more start first and unit tests last, so that the workers finish together."""

CONFINED_FOLDERS = ("cluster", "console", "server", "tiered")
"""Tests in these folders run broker processes as an unprivileged user; see harness/confinement.py."""

ID_CHARS_MAX = 100

ONLY_SLOW = "full-size run, only with --slow"


def worker_group(path: Path) -> str:
    """Return the xdist group of a test file: tests of one group run on the same worker."""
    folders = path.relative_to(TESTS).parts if path.is_relative_to(TESTS) else ("",)
    if folders[0] == "interop":
        for name, files in FILE_GROUPS.items():
            if path.stem in files:
                return name
        if path.stem.endswith(ORACLE_FILES):
            return "oracle"
    if folders[0] in GROUPED_FOLDERS:
        return folders[0]
    # One group per file: scheduling a group takes a few milliseconds, as long as a unit test.
    return "-".join((*folders[:-1], path.stem.removeprefix("test_")))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", choices=["quick", "extended", "all"], help="see tests/tiers.py")
    parser.addoption("--cpu-times", type=int, metavar="N", help="show the N tests that use most CPU time")
    parser.addoption("--slow", action="store_true", help="full-size runs too")
    parser.addoption("--area", action="append", choices=list(AREAS), help="only the slow tests of this area")
    parser.addoption("--exhaustive", action="store_true", help="--slow with all seeds and repetitions")
    parser.addoption("--fresh-seeds", type=int, metavar="N", help="--slow with further seeds, from N on")
    parser.addoption("--rewrite-transcripts", action="store_true", help="rewrite tests/transcripts")
    parser.addoption("--windows-disk", action="store_true", help="simulate disks with the rules of Windows")


def pytest_configure(config: pytest.Config) -> None:
    FIRST_FRESH_SEED.set(config.getoption("--fresh-seeds"))
    if config.getoption("--area") or config.getoption("--exhaustive") or FIRST_FRESH_SEED.get() is not None:
        config.option.slow = True
    if config.option.tier == "all":
        config.option.tier = None
    elif not has_paths(config) and not config.option.slow:
        config.option.tier = config.option.tier or "quick"  # plain `pytest`, which needs only Python
    EFFORT.set(config.getoption("--slow") + config.getoption("--exhaustive"))
    if config.getoption("--exhaustive"):
        settings.load_profile("patient")  # before the tests are imported, which is when they read it
    toolchain.PYTHON_ONLY.set(config.getoption("--tier") == "quick")
    if shown := config.getoption("--cpu-times"):
        config.pluginmanager.register(CpuTimes(shown))
    if config.getoption("--windows-disk"):
        from harness.sim import disk
        from tests.support.windows_disk import SimulatedWindowsDisk

        vars(disk)["MemoryDisk"] = SimulatedWindowsDisk


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    areas = config.getoption("--area")
    if areas and collection_path.match("test_*.py") and area_of(collection_path) not in areas:
        return True
    return None


def pytest_make_parametrize_id(val: object, argname: str) -> str | None:
    """Keep long values out of test ids, which are sent between workers: one value has 67 million bytes."""
    if isinstance(val, bytes | str) and len(val) > ID_CHARS_MAX:
        return f"{argname} of {len(val)}"
    return None


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """Keep the cycle collector away from the modules and test items, which last for the whole run.

    With Python's default threshold, the collector would still take a twentieth of the tests' CPU time.
    """
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(10_000)
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Iterator[None]:
    """Let one worker at a time import a test file, so that the others find its bytecode and its imports'."""
    if not (isinstance(collector, pytest.Module) and has_workers(collector.config)):
        return (yield)
    with collector.path.open("rb") as file:
        with suppress(OSError):  # some network file systems have no such locks
            fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not config.getoption("--exhaustive"):
        deselect(config, items, lambda item: item.get_closest_marker("exhaustive"))
    if areas := config.getoption("--area"):
        deselect(config, items, lambda item: area_of(item.path) not in areas or not is_slow(item))
    if not config.getoption("--slow"):
        leave_out_slow(config, items)
    tier, spare = config.getoption("--tier"), set()
    if not config.getoption("--slow") and not has_paths(config):
        spare = spare_repeats([item for item in items if not item.get_closest_marker("slow")])
    if tier:
        quick = quick_tier(items)
        deselect(config, items, lambda item: (item in quick) != (tier == "quick"))
    deselect(config, items, spare.__contains__)
    if config.getoption("--windows-disk"):
        for item in items:
            if marked := item.get_closest_marker("posix_disk"):
                item.add_marker(pytest.mark.skip(marked.args[0]))
    group_of_file: dict[Path, str] = {}
    group_of: dict[pytest.Item, str] = {}
    for item in items:
        marked = item.get_closest_marker("xdist_group")
        if marked is not None:
            group_of[item] = marked.args[0]
            continue
        if item.path not in group_of_file:
            group_of_file[item.path] = worker_group(item.path)
        group_of[item] = group_of_file[item.path]
        item.add_marker(pytest.mark.xdist_group(group_of[item]))
    if has_workers(config):
        items.sort(key=lambda item: sort_key(item, group_of[item]))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item) -> None:
    path = item.path
    confinement.ENABLED.set(path.parent.name in CONFINED_FOLDERS and path.parent.parent == TESTS)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Iterator[None]:
    """A missing toolchain skips the test, or fails it where real clients are required."""
    try:
        return (yield)
    except toolchain.ToolchainMissingError as missing:
        toolchain.unavailable(str(missing))


pytest_runtest_setup = pytest_runtest_call


def has_paths(config: pytest.Config) -> bool:
    """Whether the user chose files or tests."""
    return config.args_source is config.ArgsSource.ARGS


def has_workers(config: pytest.Config) -> bool:
    """Whether this process is an xdist worker."""
    return hasattr(config, "workerinput")


def sort_key(item: pytest.Item, group: str) -> tuple[int, bool, str]:
    """Return a test's sort key: its group's start order, then its file."""
    place = LONGEST_FIRST.index(group) if group in LONGEST_FIRST else len(LONGEST_FIRST)
    file = item.nodeid.partition("::")[0]
    return place, file.startswith("tests/unit/"), file


def leave_out_slow(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Skip full-size runs. Workers deselect them instead, because there are thousands to report."""
    if has_workers(config) or config.getoption("--tier"):
        deselect(config, items, lambda item: item.get_closest_marker("slow"))
    for item in items:
        if item.get_closest_marker("slow"):
            item.add_marker(pytest.mark.skip(reason=ONLY_SLOW))


def is_slow(item: pytest.Item) -> bool:
    """Whether a test runs only with --slow, or does more with it."""
    names = {*(mark.name for mark in item.iter_markers()), *getattr(item, "fixturenames", ())}
    return not names.isdisjoint(("slow", "exhaustive", "effort", "repeats"))


def deselect(config: pytest.Config, items: list[pytest.Item], is_left_out: Callable[..., object]) -> None:
    if left_out := set(filter(is_left_out, items)):
        config.hook.pytest_deselected(items=list(left_out))
        items[:] = [item for item in items if item not in left_out]


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    matrix.write(terminalreporter)
    if (first := FIRST_FRESH_SEED.get()) is not None:
        failures = terminalreporter.getreports("failed") + terminalreporter.getreports("error")
        for test in dict.fromkeys(re.sub(r"@[\w-]+$", "", one.nodeid) for one in failures):  # xdist's group
            terminalreporter.write_line(f"To repeat: ./dev test --fresh-seeds {first} {shlex.quote(test)}")


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    """Fail the session if an interop test was skipped although BARNABAS_INTEROP=required."""
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if reporter is None or not toolchain.required():
        return
    silent = [report for report in reporter.getreports("skipped") if ONLY_SLOW not in str(report.longrepr)]
    silent = [report for report in silent if "interop" in report.keywords]
    if silent and exitstatus == 0:
        session.exitstatus = pytest.ExitCode.TESTS_FAILED
        reporter.write_line("")
        for report in silent:
            reporter.write_line(f"skipped although BARNABAS_INTEROP=required: {report.nodeid}", red=True)


@pytest.fixture(scope="module", autouse=True)
def port_reservations() -> Iterator[None]:
    with ports.RESERVATIONS:
        yield


@pytest.fixture(scope="module", autouse=True)
def request_log_level() -> Iterator[None]:
    """A broker in this process can turn the request log on, which takes later tests off the fast path."""
    yield
    logging.getLogger("kafka.request.logger").setLevel(logging.NOTSET)


@pytest.fixture(scope="session")
def slow(request: pytest.FixtureRequest) -> bool:
    return bool(request.config.getoption("--slow"))


@pytest.fixture(scope="session")
def effort() -> int:
    """An index into three amounts: 0 normally, 1 with --slow, 2 with --exhaustive."""
    return EFFORT.get()


@pytest.fixture(scope="session")
def kafka(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApacheKafka]:
    """Apache Kafka, shared by all tests of this process."""
    with running(tmp_path_factory.mktemp("kafka")) as broker:
        yield broker


@pytest.fixture(scope="session")
def barnabas(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BarnabasBroker]:
    """A Barnabas process shared by all tests of this process, so each test must create its own topics."""
    before = confinement.ENABLED.set(True)  # regardless of which test requests it first
    broker = BarnabasBroker(tmp_path_factory.mktemp("barnabas"), overrides=LONG_RUNNING)
    confinement.ENABLED.reset(before)
    with broker:
        yield broker
