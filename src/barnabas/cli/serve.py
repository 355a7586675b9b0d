"""`barnabas serve`: turns options into settings, handles signals and prints the status lines.

It imports neither click nor rich, because all of this counts towards the startup time.
"""

import gc
import logging
import os
import select
import signal
import sys
import time
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, nullcontext, suppress
from typing import TYPE_CHECKING

from barnabas.cli.escaping import visible
from barnabas.cli.exit_codes import EXIT_FAILURE, EXIT_OK, EXIT_USAGE
from barnabas.cli.serve_options import ServeOptions, parse_topics
from barnabas.client.address import address_text, parse_address, parse_container_address
from barnabas.config.listeners import WEB_LISTENERS
from barnabas.server.collector import tune_collector
from barnabas.system.file_calls import remove_tree
from barnabas.system.journal import PriorityFormatter, is_journal, log_to_stderr, with_priority
from barnabas.system.modes import close_folder
from barnabas.system.signals import HANG_UP, TERMINATION

if TYPE_CHECKING:
    from types import FrameType

    from barnabas.config.settings import Settings
    from barnabas.operations.web.metrics_process import MetricsProcess
    from barnabas.server.broker import Broker
    from barnabas.server.controller_node import ControllerServer
    from barnabas.storage.loading.scans import RecoveryProgress
    from barnabas.testing.seed import Seed

_LOG_FORMAT = "%(asctime)s %(levelname)s %(name)s: %(message)s"
_STDERR = 2
_DATA_NAME = "barnabas"
_PROGRESS_AFTER_S = 1.0
_PROGRESS_INTERVAL_S = 5.0
_PROGRESS_LIVE_S = 0.2

_log = logging.getLogger(__name__)


class StoppedError(Exception):
    """A stop signal arrived during log recovery."""


class UsageError(Exception):
    """The options are invalid."""


def serve(options: ServeOptions) -> int:
    """Run a broker on this thread until a signal stops it.

    Returns:
        The exit code: 0 clean shutdown, 1 failed startup or unclean shutdown, 2 usage error.
    """
    cpu_before_s, wall_s = time.process_time(), time.monotonic()
    scratch: str | None = None
    try:
        for number in _stop_signals():
            signal.signal(number, _interrupt_startup)
        if options.ephemeral:
            scratch = _make_scratch()
        return _serve(options, scratch, cpu_before_s, wall_s)
    except UsageError as error:
        _print_error(str(error))
        return EXIT_USAGE
    except KeyboardInterrupt:  # before there was a broker to stop
        return EXIT_OK
    finally:
        gc.enable()
        if scratch is not None:
            remove_tree(scratch)


def _print_start_error(error: Exception, *, is_image: bool) -> None:
    """Print why startup failed. In the image, add advice if a file's permissions were the cause."""
    from barnabas.config.image import OWNER_ADVICE

    _print_error(str(error))
    cause: BaseException | None = error
    while cause is not None and not isinstance(cause, PermissionError):
        cause = cause.__cause__
    if is_image and cause is not None and cause.filename is not None:
        _print_error(OWNER_ADVICE)


def _serve(options: ServeOptions, scratch: str | None, cpu_before_s: float, wall_s: float) -> int:
    gc.disable()  # imports create only long-lived objects; scanning them takes a tenth of startup
    from barnabas.server.broker import Broker, StartError
    from barnabas.system.allocator import reuse_large_buffers, spare_limited_address_space

    spare_limited_address_space()
    set_up_logging()
    settings = settings_of(options, scratch)
    if settings.is_image:
        from barnabas.cli.log_levels import apply_log_levels

        apply_log_levels(os.environ, _warn)
    seed = load_seed_of(settings, options)
    broker = _make_node(settings, options)
    is_stopping = _stop_on_signals(broker)
    progress = RecoveryLines(is_stopping=is_stopping)
    progress.begins_later = settings.is_clustered
    try:
        with _reporting_login_problems(settings, broker):
            broker.start(progress)
    except StoppedError:
        _print_error("stopped during log recovery; the next startup repeats it", logging.INFO)
        return EXIT_OK
    except StartError as error:
        _print_start_error(error, is_image=settings.is_image)
        return EXIT_OK if settings.is_clustered and is_stopping() else EXIT_FAILURE
    progress.finish()
    _close_directories(settings)
    reuse_large_buffers()
    tune_collector()
    gc.enable()
    try:
        if isinstance(broker, Broker) and not settings.is_clustered and _offers_scram(settings):
            _follow_client_users(broker, settings)
        if seed is not None and isinstance(broker, Broker):
            _apply_seed(broker, settings, seed)
        metrics = start_metrics(settings, broker) if isinstance(broker, Broker) else None
    except UsageError:
        broker.stop(now=True)
        broker.run()
        raise
    if settings.is_image:
        from barnabas.system.ready_marker import set_ready_marker

        socket_path = broker.local_socket_path if isinstance(broker, Broker) else ""
        set_ready_marker(socket_path if os.path.exists(socket_path) else "")  # some volumes hold no sockets
    for address in broker.addresses:
        _print(f"listening on {address_text(address.host, address.port)}")
    if metrics is not None:
        _print_web_addresses(metrics)
    # The CPU time used before this module ran approximates the interpreter's own startup time.
    _print(f"ready in {(time.monotonic() - wall_s + cpu_before_s) * 1000:.0f} ms")
    try:
        return EXIT_OK if broker.run() else EXIT_FAILURE
    finally:
        if metrics is not None:
            metrics.stop()


def _print_web_addresses(metrics: MetricsProcess) -> None:
    if metrics.console:
        _print(f"console on http://{address_text(*metrics.console)}/")
    if metrics.registry:
        _print(f"schema registry on http://{address_text(*metrics.registry)}")
    if metrics.port:
        _print(f"metrics on http://{address_text(metrics.host, metrics.port)}/metrics")


def _close_directories(settings: Settings) -> None:
    """Close the log directories to other users. Call it after startup, which refuses a mistaken path."""
    for path in dict.fromkeys(filter(None, (*settings.log_dirs, settings.text("metadata.log.dir")))):
        try:
            if close_folder(path):
                _log.info("closed %s to other users; its owner and group keep their access", path)
        except FileNotFoundError:
            continue  # it is offline, or a controller does not use it
        except OSError as error:
            _log.warning("other users may be able to read the records in %s: %s", path, error.strerror)


def _reporting_login_problems(
    settings: Settings, node: Broker | ControllerServer
) -> AbstractContextManager[object]:
    from barnabas.server.broker import Broker

    text = settings.text("metrics.listener")
    if not (text and settings.is_clustered and isinstance(node, Broker)):
        return nullcontext()
    from barnabas.operations.web.startup_health import serving_problems

    return serving_problems(bind_address("metrics.listener", text), node.login_problems)


def _make_node(settings: Settings, options: ServeOptions) -> Broker | ControllerServer:
    from barnabas.server.broker import Broker

    if not settings.is_controller_only:
        if not options.testing:
            return Broker(settings)
        from barnabas.testing.in_broker.injection import broker_with_faults

        return broker_with_faults(settings)
    if not options.testing:
        raise UsageError(
            "process.roles=controller needs --testing: the embedded controller is a single point of failure; "
            "use Apache Kafka's controllers in production"
        )
    if any(map(settings.text, WEB_LISTENERS)):
        raise UsageError("the embedded controller has no metrics or console, and no schema registry")
    from barnabas.server.controller_node import ControllerServer

    return ControllerServer(settings)


def load_seed_of(settings: Settings, options: ServeOptions) -> Seed | None:
    is_requested = bool(options.topics) or options.seed is not None
    has_topics = bool(os.environ.get("KAFKA_CREATE_TOPICS"))
    users = settings.client_passwords if settings.client_passwords and _offers_scram(settings) else {}
    if not (is_requested or has_topics or users):
        return None
    if settings.is_controller_only or settings.is_clustered:
        why = "needs a standalone broker; in a cluster, use `barnabas topics create`"
        if is_requested:
            raise UsageError(f"{'--topic' if options.topics else '--seed'} {why}")
        if has_topics:
            _warn(f"KAFKA_CREATE_TOPICS is ignored: it {why}")
        if users:
            _warn("in a cluster, KAFKA_CLIENT_USERS is only for PLAIN; SCRAM needs `barnabas users create`")
        return None
    from barnabas.testing.seed import command_topics, load_seed

    try:
        topics = command_topics(parse_topics(options.topics), os.environ, 1, _warn)
        seed = load_seed(options.seed, topics)
    except ValueError as error:
        raise UsageError(str(error)) from None
    for user in users:  # the variables take precedence
        seed.passwords.pop(user, None)
    return seed


def _offers_scram(settings: Settings) -> bool:
    from barnabas.server.tls_settings import own_or_shared

    return any(
        listener.security_protocol.has_sasl
        and "SCRAM" in str(own_or_shared(settings, listener.name, "sasl.enabled.mechanisms"))
        for listener in settings.listeners
    )


def _follow_client_users(broker: Broker, settings: Settings) -> None:
    from barnabas.base.entropy import SystemEntropy
    from barnabas.base.errors import ApiError
    from barnabas.metadata.records import VersionedRecord
    from barnabas.server.client_users import client_user_changes

    services = broker.services
    changes = client_user_changes(
        services.image.security, settings.client_passwords, services.cluster_id, SystemEntropy()
    )
    try:
        services.own_controller.commit(list(map(VersionedRecord, changes)))
    except ApiError as error:
        raise UsageError(f"cannot store the users of KAFKA_CLIENT_USERS: {error}") from None


def _apply_seed(broker: Broker, settings: Settings, seed: Seed) -> None:
    from barnabas.base.errors import ApiError
    from barnabas.testing.in_broker.seeding import apply_seed

    if seed.acls and broker.services.authorizer is None:
        _warn("the seed's ACLs have no effect without authorizer.class.name")
    if seed.passwords and not _offers_scram(settings):
        _warn("the seed's users cannot log in: no listener has a SCRAM mechanism")
    try:
        apply_seed(broker.services, seed, _warn)
    except (ValueError, ApiError) as error:
        raise UsageError(str(error)) from None


def start_metrics(
    settings: Settings, broker: Broker, *, on_free_ports: bool = False
) -> MetricsProcess | None:
    """Bind the metrics, console and schema registry listeners; a separate process will serve them.

    Args:
        on_free_ports: leave the configured ports to the broker that has them.

    Raises:
        UsageError: an address is invalid or cannot be bound, or packages are missing.
    """
    metrics, console, registry = (
        bind_address(key, text) if (text := settings.text(key)) else None for key in WEB_LISTENERS
    )
    for prefix, address, names in (
        ("console", console, ("allowed.hosts", "read.only", "protobuf.paths", "protobuf.messages")),
        ("schema.registry", registry, ("allowed.hosts",)),
    ):
        for key in (f"{prefix}.{name}" for name in names):
            if settings.value(key) and address is None:
                _warn(f"{key} has no effect without {prefix}.listener")
    if metrics is None and console is None and registry is None:
        return None
    from barnabas.operations.web.metrics_process import MetricsError
    from barnabas.operations.web.startup import start_web

    if on_free_ports:
        metrics, console, registry = (address and (address[0], 0) for address in (metrics, console, registry))
    try:
        return start_web(settings, broker, metrics=metrics, console=console, registry=registry)
    except MetricsError as error:
        raise UsageError(str(error)) from error


def settings_of(options: ServeOptions, scratch: str | None) -> Settings:
    """Load the settings from the options, the properties file and the environment.

    Args:
        scratch: the directory of --ephemeral.

    Raises:
        UsageError: a source cannot be read or is invalid.
    """
    from barnabas.config.settings import load_settings
    from barnabas.config.sources import BUILT_IN, SettingsError, SettingSource, from_overrides

    data_dir = (default_data_dir(os.environ), BUILT_IN)
    if scratch is not None:
        data_dir = (os.path.abspath(scratch), SettingSource("--ephemeral"))
    elif options.data_dir is not None:
        if not options.data_dir:
            _warn("--data-dir is empty, so the current directory is used")
        data_dir = (os.path.abspath(options.data_dir), SettingSource("--data-dir"))
    addresses = zip(WEB_LISTENERS, (options.metrics, options.console, options.schema_registry), strict=True)
    web = [f"{key}={address}" for key, address in addresses if address is not None]
    unsafe = ["unsafe.accept.data.loss=true"] if options.accept_data_loss else []
    if options.drop_protections:
        unsafe.append(f"unsafe.drop.protections={','.join(options.drop_protections)}")
    strict = ["compatibility.strict=true"] if options.strict else []
    release = (
        [] if options.kafka_version is None else [f"compatibility.kafka.version={options.kafka_version}"]
    )
    try:
        container = (
            None
            if options.container_listener is None
            else parse_container_address(options.container_listener)
        )
    except ValueError as error:
        raise UsageError(f"--container-listener {error}") from None
    try:
        return load_settings(
            files=[] if options.config is None else [options.config],
            environ=os.environ,
            overrides=[*web, *unsafe, *strict, *release, *options.overrides],
            listen=None
            if options.listen is None
            else address_text(*bind_address("--listen", options.listen)),
            container=container,
            data_dir=data_dir,
            # An override of log.dirs wins over --ephemeral, and that directory is not removed.
            is_temporary=scratch is not None and "log.dirs" not in from_overrides(options.overrides),
            no_sync=options.no_sync,
        )
    except SettingsError as error:
        raise UsageError(str(error)) from error


def bind_address(option: str, text: str) -> tuple[str, int]:
    """Return the host and port of [HOST:]PORT, or raise UsageError; a port alone is on localhost."""
    if "://" in text:
        raise UsageError(f"{option} takes HOST:PORT without a protocol, not {text!r}")
    try:
        return parse_address(f"localhost:{text}" if text.isdecimal() else text, default_port=None)
    except ValueError as error:
        raise UsageError(f"{option} {error}") from None


def default_data_dir(environ: Mapping[str, str]) -> str:
    """Return $XDG_DATA_HOME/barnabas, by default ~/.local/share/barnabas.

    Apache Kafka's own default is below /tmp, which the next boot may empty.
    """
    home = environ.get("XDG_DATA_HOME", "")
    if not os.path.isabs(home):  # the specification says to ignore relative paths
        home = os.path.join(os.path.expanduser("~"), ".local", "share")
    return os.path.join(home, _DATA_NAME)


def _make_scratch() -> str:
    import tempfile

    parent = os.environ.get("TMPDIR") or tempfile.gettempdir()
    try:
        return tempfile.mkdtemp(prefix=f"{_DATA_NAME}-", dir=parent)
    except OSError as error:
        raise UsageError(f"cannot create a directory in {parent}: {error.strerror}") from error


def _stop_on_signals(broker: Broker | ControllerServer) -> Callable[[], bool]:
    """Install handlers: one signal stops the broker, two abandon requests in flight, three exit at once.

    SIGHUP counts only as a first signal, because a closing terminal may send it more than once.

    Returns:
        A function that returns whether a signal has arrived.
    """
    count = 0

    def stop(number: int, frame: FrameType | None) -> None:
        nonlocal count
        del frame
        if number == HANG_UP and count:
            return
        count += 1
        if count > 2:
            with suppress(OSError):  # the third signal must work even if nobody reads the log
                if select.select([], [_STDERR], [], 0)[1]:
                    _log_signal("exiting without a clean shutdown", number)
            os._exit(128 + number)
        broker.stop(now=count == 2)
        _log_signal("shutting down" if count == 1 else "abandoning the requests in flight", number)

    for number in _stop_signals():
        signal.signal(number, stop)
    return lambda: count > 0


def _interrupt_startup(number: int, _frame: FrameType | None) -> None:
    _log_signal("shutting down", number)
    raise KeyboardInterrupt


def _log_format() -> str:
    """Leave out the time if standard error is systemd's journal, which adds its own."""
    return _LOG_FORMAT.removeprefix("%(asctime)s ") if is_journal() else _LOG_FORMAT


def _log_signal(action: str, number: int) -> None:
    """Log past `sys.stderr`, which is not reentrant: the signal may have interrupted a write to it."""
    text = f"{action}: received {signal.Signals(number).name}"
    record = logging.makeLogRecord({"name": "barnabas.server.broker", "levelname": "INFO", "msg": text})
    with suppress(OSError):  # after SIGHUP the terminal may be gone
        os.write(_STDERR, f"{logging.Formatter(_log_format()).format(record)}\n".encode())


def _stop_signals() -> list[int]:
    """Return the signals that stop a broker. As for a JVM, they include SIGHUP, except under nohup."""
    numbers = (signal.SIGINT, *TERMINATION)
    return [int(one) for one in numbers if one != HANG_UP or signal.getsignal(one) != signal.SIG_IGN]


_MESSAGE_CHARS_MAX = 2_000
_OUR_LOGGERS = "barnabas."
"""Only these loggers' lines are truncated. The request log, which programs read, has Kafka's logger name."""


class RecoveryLines:
    """Reports log recovery progress on standard error, if recovery takes more than a second.

    A terminal gets one live line; other outputs get a line every few seconds.

    Args:
        is_stopping: checked on each progress report. If true, StoppedError aborts startup.
    """

    def __init__(
        self, now_s: Callable[[], float] = time.monotonic, *, is_stopping: Callable[[], bool] | None = None
    ) -> None:
        self._now_s = now_s
        self._is_stopping = is_stopping
        self._live = sys.stderr.isatty()
        self.begins_later = False  # recovery follows a wait for the controller
        self._began_s = now_s()
        self._due_s = self._began_s + _PROGRESS_AFTER_S
        self._last: RecoveryProgress | None = None

    def __call__(self, progress: RecoveryProgress) -> None:
        if self._is_stopping is not None and self._is_stopping():
            raise StoppedError
        now = self._now_s()
        if self.begins_later:
            self._began_s, self._due_s, self.begins_later = now, now + _PROGRESS_AFTER_S, False
        if now < self._due_s:
            return
        self._due_s = now + (_PROGRESS_LIVE_S if self._live else _PROGRESS_INTERVAL_S)
        self._last = progress
        logs, segments = sum(progress.logs_left.values()), sum(progress.segments_left.values())
        checked, to_check = progress.bytes_checked, progress.bytes_to_check
        percent = 100 * checked // to_check if to_check else 100
        text = (
            f"checking logs after an unclean shutdown: {percent}% of {_megabytes(to_check)}, "
            f"{logs} {'log' if logs == 1 else 'logs'} and {segments} "
            f"{'segment' if segments == 1 else 'segments'} left"
        )
        if self._live:
            sys.stderr.write(f"\r\x1b[Kbarnabas: {text}")
            sys.stderr.flush()
        else:
            _print_error(text, logging.INFO)

    def finish(self) -> None:
        """Print a summary, if any progress was printed."""
        if self._last is None:
            return
        if self._live:
            sys.stderr.write("\r\x1b[K")
        seconds = self._now_s() - self._began_s
        _print_error(
            f"checked {_megabytes(self._last.bytes_checked)} of logs in {seconds:.1f} s", logging.INFO
        )


def _megabytes(size_bytes: int) -> str:
    return f"{size_bytes / 1e6:.0f} MB"


def set_up_logging() -> None:
    class Bounded(PriorityFormatter):
        """Truncates long lines, which clients can cause with group ids, member ids or rebalance reasons."""

        def formatMessage(self, record: logging.LogRecord) -> str:  # noqa: N802 - overrides
            excess = len(record.message) - _MESSAGE_CHARS_MAX
            if excess > 0 and record.name.startswith(_OUR_LOGGERS):
                record.message = f"{record.message[:_MESSAGE_CHARS_MAX]}... ({excess} more)"
            if record.name.startswith(_OUR_LOGGERS):
                record.message = visible(record.message)
            return super().formatMessage(record)

    log_to_stderr(Bounded(_log_format()), logging.INFO)


def _print(line: str) -> None:
    print(line, flush=True)  # noqa: T201


def _warn(line: str) -> None:
    _print_error(f"warning: {line}", logging.WARNING)


def _print_error(line: str, level: int = logging.ERROR) -> None:
    print(with_priority(f"barnabas: {visible(line)}", level), file=sys.stderr, flush=True)  # noqa: T201
