"""The pytest fixtures. Nothing of the broker is imported or started until a test uses one."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from typing import Any

import pytest

from barnabas import testing


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("barnabas").addoption
    add(
        "--kafka-explore",
        action="store_true",
        help="rerun each passing test that uses a broker fixture, once for each fault that it must survive",
    )
    add("--kafka-explore-budget", type=int, default=50, metavar="N", help="faults per test (default: 50)")
    add(
        "--kafka-explore-timeout",
        type=float,
        default=60.0,
        metavar="SECONDS",
        help="a rerun fails after this long plus twice the time of the first run (default: 60)",
    )
    add(
        "--kafka-fault",
        metavar="FAULT",
        help="inject one fault, as --kafka-explore prints it, into each test",
    )


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "no_kafka_explore: exempt this test from --kafka-explore")
    config.addinivalue_line(
        "markers",
        "barnabas(**arguments): the arguments of KafkaBroker or KafkaCluster, for the kafka_broker and "
        "kafka_cluster fixtures",
    )
    if fault := config.getoption("kafka_fault", None):
        from barnabas.testing.exploration import Injector  # noqa: PLC0415
        from barnabas.testing.fault_plan import Fault  # noqa: PLC0415

        if config.option.kafka_explore:
            raise pytest.UsageError("--kafka-fault cannot be combined with --kafka-explore")
        try:
            config.pluginmanager.register(Injector(_used_by, Fault.parse(fault)), "barnabas-fault")
        except ValueError as error:
            raise pytest.UsageError(f"--kafka-fault: {error}") from None
    elif config.getoption("kafka_explore", False):
        from barnabas.testing.exploration import Explorer  # noqa: PLC0415

        budget, timeout_s = config.option.kafka_explore_budget, config.option.kafka_explore_timeout
        if budget < 1 or not 0 < timeout_s <= 86_400:
            raise pytest.UsageError("--kafka-explore-budget must be positive, and the timeout within a day")
        config.pluginmanager.register(Explorer(_used_by, budget, timeout_s), "barnabas-explore")


def _options(request: pytest.FixtureRequest) -> dict[str, Any]:
    """Merge the test's `barnabas` markers. The closest wins, and `config` is merged key by key."""
    options: dict[str, Any] = {"config": {}}
    for marker in request.node.iter_markers("barnabas"):
        if marker.args:
            raise TypeError("the barnabas marker takes keyword arguments only")
        config = {**marker.kwargs.get("config", {}), **options["config"]}
        options = {**marker.kwargs, **options, "config": config}
    return options


def _in_use(config: pytest.Config) -> dict[str, Any]:
    """Return the active broker fixtures by name. Using `config.stash` would break pytest 6."""
    in_use: dict[str, Any] = vars(config).setdefault("_barnabas_fixtures", {})
    return in_use


def _provide(request: pytest.FixtureRequest, kafka: Any) -> Iterator[Any]:
    in_use, name = _in_use(request.config), str(request.fixturename)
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
    """The arguments of `kafka_session_broker`, and `reset_after_test`. Override this fixture to set them."""
    return {}


@pytest.fixture(scope="session")
def kafka_session_broker(
    request: pytest.FixtureRequest, kafka_session_options: dict[str, Any]
) -> Iterator[testing.KafkaBroker]:
    """One Kafka broker for all tests. Faults end after each test; data stays unless `reset_after_test`."""
    options = dict(kafka_session_options)
    vars(request.config)["_barnabas_resets"] = options.pop("reset_after_test", False)
    yield from _provide(request, testing.KafkaBroker(**options))


def _used_by(item: pytest.Item) -> dict[str, Any]:
    names = getattr(item, "fixturenames", ())
    return {name: kafka for name, kafka in _in_use(item.config).items() if name in names}


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    if (shared := _used_by(item).get("kafka_session_broker")) and shared._nodes:
        shared.clear_report()


def pytest_runtest_call(item: pytest.Item) -> None:
    if list(_used_by(item)) == ["kafka_session_broker"] and item.get_closest_marker("barnabas"):
        pytest.fail("a marker cannot change kafka_session_broker; override kafka_session_options", False)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None, Any, None]:
    """Recover the session broker before other fixtures' teardown; after it, reset it if configured."""
    if (shared := _used_by(item).get("kafka_session_broker")) and shared._nodes:
        shared.recover()
    yield
    if shared and shared._nodes and vars(item.config)["_barnabas_resets"]:
        shared.reset()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    report = (yield).get_result()
    for name, kafka in _used_by(item).items() if report.failed else ():
        try:
            report.sections.append((name, kafka.report()))
        except Exception as error:  # an exception in this hook would abort the whole run
            report.sections.append((name, f"no report: {error!r}"))
