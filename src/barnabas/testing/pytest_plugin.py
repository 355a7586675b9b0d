"""The pytest plugin that provides the broker fixtures, such as `kafka_broker`.

The broker's code is not imported, and no broker is started, until a test uses one of the fixtures.
"""

from __future__ import annotations

import sys
import threading
from argparse import ArgumentTypeError
from collections.abc import Generator, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Final

import pytest

from barnabas import testing

_FRESH: Final = frozenset(("kafka_broker", "kafka_cluster"))
_FIXTURES: Final = _FRESH | {"kafka_session_broker"}
_REPORT_LEAD_S_MAX: Final = 10


def _seconds(text: str) -> float:
    from barnabas.base.time_text import parse_duration_ms  # noqa: PLC0415

    with suppress(ValueError):
        return float(text)
    try:
        return parse_duration_ms(text) / 1000
    except ValueError as error:
        raise ArgumentTypeError(str(error)) from None


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("barnabas").addoption
    add(
        "--kafka-explore",
        action="store_true",
        help="rerun each passing test that uses a broker fixture, once for each fault that it must survive",
    )
    add(
        "--kafka-explore-strict",
        "--explore-strict",
        action="store_true",
        help="explore, and also fail for each difference and each gap that is not accepted",
    )
    add("--kafka-explore-budget", type=int, metavar="N", help="planned runs per test (default: 50)")
    add(
        "--kafka-explore-timeout",
        type=_seconds,
        metavar="SECONDS",
        help="a rerun fails after this long plus twice the time of the first run (default: 60)",
    )
    add(
        "--kafka-explore-accept",
        action="append",
        default=[],
        metavar="FINDING",
        help="a cause, fault, difference or gap that fails no test; FAULT* covers every position; "
        "may be repeated",
    )
    add(
        "--kafka-explore-kinds",
        metavar="KINDS",
        help="the kinds of faults, separated by commas, all, or !KIND to leave one out "
        "(default: all but aborted, tombstones, poison, gaps and partitions)",
    )
    for name, what in ("topic", "this topic"), ("client", "this client id"):
        add(
            f"--kafka-explore-{name}",
            action="append",
            default=[],
            metavar="PATTERN",
            help=f"place faults only at {what}, or with a leading ! not there; may be repeated",
        )
    add(
        "--kafka-explore-role",
        action="append",
        default=[],
        metavar="ROLE=PATTERN",
        help="say which groups or client ids are the service or the test, which topics are input, output, "
        "internal or a table_topic, or which table is a test_table; may be repeated",
    )
    add("--kafka-explore-report", metavar="FILE", help="write an HTML page with a timeline of each finding")
    add(
        "--kafka-fault",
        metavar="FAULT",
        help="inject one fault, as --kafka-explore prints it, into each test",
    )


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "no_kafka_explore: exempt this test from --kafka-explore")
    config.addinivalue_line("markers", "kafka_explore_accept(*faults): known findings of --kafka-explore")
    config.addinivalue_line(
        "markers",
        "barnabas(**arguments): the arguments of KafkaBroker or KafkaCluster, for the kafka_broker and "
        "kafka_cluster fixtures",
    )
    if config.getoption("kafka_explore_strict", False):
        config.option.kafka_explore = True
    if config.getoption("kafka_fault", None) or config.getoption("kafka_explore", False):
        config.pluginmanager.register(_fault_plugin(config.option), "barnabas-faults")


def _fault_plugin(given: Any) -> object:
    from barnabas.testing.plugin import load_plugin  # noqa: PLC0415

    if given.kafka_fault and given.kafka_explore:
        raise pytest.UsageError("--kafka-fault cannot be combined with --kafka-explore")
    try:
        return load_plugin().for_pytest(_used_by, given)
    except ValueError as error:
        raise pytest.UsageError(
            f"{'--kafka-fault' if given.kafka_fault else '--kafka-explore'}: {error}"
        ) from None


def _options(request: pytest.FixtureRequest) -> dict[str, Any]:
    """Return a broker fixture's arguments, merged from its indirect parameter and the `barnabas` markers.

    The parameter wins over markers, and a function's marker over that of its class or module. The `config`
    dicts are merged key by key.
    """
    options: dict[str, Any] = {"config": {}, **_parameter(request)}
    for marker in request.node.iter_markers("barnabas"):
        if marker.args:
            raise TypeError("the barnabas marker takes keyword arguments only")
        config = {**marker.kwargs.get("config", {}), **options["config"]}
        options = {**marker.kwargs, **options, "config": config}
    return options


def _parameter(request: pytest.FixtureRequest) -> Mapping[str, Any]:
    """Return the arguments from `parametrize(..., indirect=True)`."""
    if not isinstance(given := getattr(request, "param", {}), Mapping):
        raise TypeError(f"a parameter of {request.fixturename} must be a dict of arguments, not {given!r}")
    return given


def _in_use(config: pytest.Config) -> dict[str, Any]:
    """Return the brokers and clusters of the active fixtures, by fixture name.

    The dict is stored as an attribute of `config`, because pytest 6 has no `config.stash`.
    """
    in_use: dict[str, Any] = vars(config).setdefault("_barnabas_fixtures", {})
    return in_use


def _provide(request: pytest.FixtureRequest, kafka: Any) -> Iterator[Any]:
    in_use, name = _in_use(request.config), str(request.fixturename)
    if including := getattr(request.config.pluginmanager.get_plugin("barnabas-faults"), "including", None):
        kafka.hooks.trials.append(partial(including, name))
    with kafka:
        in_use[name] = kafka
        yield kafka
        del in_use[name]


@pytest.fixture
def kafka_broker(request: pytest.FixtureRequest) -> Iterator[testing.KafkaBroker]:
    """A fresh Kafka broker for this test. Configure it with `@pytest.mark.barnabas`."""
    yield from _provide(request, testing.KafkaBroker(**_options(request)))


@pytest.fixture
def kafka_cluster(request: pytest.FixtureRequest) -> Iterator[testing.KafkaCluster]:
    """A fresh cluster of three brokers for this test. Configure it with `@pytest.mark.barnabas`."""
    yield from _provide(request, testing.KafkaCluster(**_options(request)))


@pytest.fixture(scope="session")
def kafka_session_options() -> dict[str, Any]:
    """Override this fixture to configure `kafka_session_broker`.

    Return a dict of `KafkaBroker` arguments. Add `"reset_after_test": True` to reset the broker's data after
    each test.
    """
    return {}


@pytest.fixture(scope="session")
def kafka_session_broker(
    request: pytest.FixtureRequest, kafka_session_options: dict[str, Any]
) -> Iterator[testing.KafkaBroker]:
    """One Kafka broker for all tests. Faults end after each test; data stays unless `reset_after_test`."""
    from barnabas.testing import arguments  # noqa: PLC0415

    options = {**kafka_session_options, **_parameter(request)}
    resets = arguments.flag("reset_after_test", options.pop("reset_after_test", False))
    vars(request.config).update(_barnabas_resets=resets, _barnabas_session_options=kafka_session_options)
    yield from _provide(request, testing.KafkaBroker(**options))


def _used_by(item: pytest.Item) -> dict[str, Any]:
    return {name: kafka for name, kafka in _in_use(item.config).items() if name in _fixture_names(item)}


def _fixture_names(item: pytest.Item) -> list[str]:
    """Return the names of a test's fixtures, including those requested with `getfixturevalue`."""
    return list(getattr(getattr(item, "_request", None) or item, "fixturenames", ()))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    if (shared := _used_by(item).get("kafka_session_broker")) and shared.hooks.nodes:
        shared.clear_report()


@pytest.hookimpl(hookwrapper=True)
def pytest_fixture_setup(fixturedef: Any, request: pytest.FixtureRequest) -> Generator[None, Any]:
    """Stop the services and proxies that a fixture started when that fixture is torn down.

    A service thus stops before the teardown of the fixtures that it depends on, such as a database.
    """
    earlier = _unowned(request.config)
    yield
    if own := _unowned(request.config) - earlier:
        _owned(request.config).update(own)
        fixturedef.addfinalizer(partial(_end, request.config, own))


def _owned(config: pytest.Config) -> set[object]:
    """Return the services, proxies and `observe` functions that were set up inside a fixture.

    They last until that fixture is torn down, which may be several tests later.
    """
    owned: set[object] = vars(config).setdefault("_barnabas_owned", set())
    return owned


def _unowned(config: pytest.Config) -> set[object]:
    running = set[object]()
    for kafka in _in_use(config).values():
        running.update(kafka.hooks.services, kafka.hooks.proxies, kafka.hooks.calls.observers.all)
    return running - _owned(config)


def _end(config: pytest.Config, chosen: set[object]) -> None:
    _owned(config).difference_update(chosen)
    for kafka in _in_use(config).values():
        kafka.hooks.end_services_and_proxies(chosen)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    if _in_use(item.config):
        item.addfinalizer(lambda: _end(item.config, _unowned(item.config)))
    for name, kafka in _used_by(item).items():
        if name in _FRESH:  # under `barnabas run`, while its services and proxies are still there
            item.addfinalizer(kafka.settle)
    if list(_used_by(item)) == ["kafka_session_broker"] and item.get_closest_marker("barnabas"):
        pytest.fail("a marker cannot change kafka_session_broker; override kafka_session_options", False)
    if "kafka_session_broker" in _used_by(item):
        started_with = vars(item.config)["_barnabas_session_options"]
        if getattr(item, "funcargs", {}).get("kafka_session_options", started_with) != started_with:
            pytest.fail("kafka_session_broker runs with other kafka_session_options; define them once", False)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None, Any]:
    """After a test, restart the session broker if it is down, and clear its faults.

    This happens before the test's other fixtures are torn down. If `reset_after_test` is set, the broker's
    data is reset after they are torn down.
    """
    if (shared := _used_by(item).get("kafka_session_broker")) and shared.hooks.nodes:
        shared.recover()
    yield
    if shared and shared.hooks.nodes and vars(item.config)["_barnabas_resets"]:
        shared.reset()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any]:
    report = (yield).get_result()
    # A marker on a class or module may well cover tests that need no broker.
    is_marked = any(marker.name == "barnabas" for marker in item.own_markers)
    if report.when == "call" and report.passed and is_marked and _FRESH.isdisjoint(_fixture_names(item)):
        report.outcome = "failed"
        report.longrepr = "the barnabas marker has no effect: the test has no kafka_broker or kafka_cluster"
    if report.failed:
        report.sections += _reports(item)


def _reports(item: pytest.Item) -> Iterator[tuple[str, str]]:
    for name, kafka in _used_by(item).items():
        try:
            yield name, kafka.report()
        except Exception as error:  # an exception in a hook would abort the whole run
            yield name, f"no report: {error!r}"


@pytest.hookimpl(optionalhook=True, hookwrapper=True)
def pytest_timeout_set_timer(item: pytest.Item, settings: Any) -> Generator[None, Any]:
    """Print the brokers' failure reports shortly before a test reaches its pytest-timeout limit.

    This is done only for pytest-timeout's `thread` method, which ends the whole process at the limit.
    """

    def show() -> None:
        for name, text in _reports(item):
            sys.stderr.write(f"Barnabas report for {name}, as the test is about to time out:\n{text}\n")

    if settings.method == "thread" and not _FIXTURES.isdisjoint(_fixture_names(item)):
        timer = threading.Timer(settings.timeout - min(settings.timeout / 5, _REPORT_LEAD_S_MAX), show)
        timer.daemon = True
        timer.start()
        vars(item).setdefault("_barnabas_timers", []).append(timer)
    yield


@pytest.hookimpl(optionalhook=True, hookwrapper=True)
def pytest_timeout_cancel_timer(item: pytest.Item) -> Generator[None, Any]:
    for timer in vars(item).pop("_barnabas_timers", ()):
        timer.cancel()
    yield
