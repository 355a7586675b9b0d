"""A broker with an unrestricted plaintext listener and secured ones."""

from contextlib import ExitStack

from click.testing import CliRunner

from barnabas.base.clock import SystemClock
from barnabas.cli.root import root
from barnabas.net import local_client
from barnabas.operations.web.metrics.security import security_families
from barnabas.protocol import messages
from harness.broker import RECORDS_STAY
from harness.security import AUTHORIZER, log_in, sasl_listener
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire


class SkippingClock(SystemClock):
    skipped_ms = 0

    def monotonic_us(self):
        return super().monotonic_us() + 1000 * self.skipped_ms

    def monotonic_ms(self):
        return self.monotonic_us() // 1000


class Secured(ExitStack):
    """A broker with ACLs. `admin` is a super user's connection, and `port` is the SASL_PLAINTEXT port."""

    def __init__(self, directory, settings=None, listeners=()):
        super().__init__()
        names = ("PLAINTEXT", "SASL_PLAINTEXT", *listeners)
        given = AUTHORIZER | RECORDS_STAY | sasl_listener("SASL_PLAINTEXT", "alice", "bob")
        given |= {
            "listeners": ",".join(f"{name}://127.0.0.1:0" for name in names),
            "connection.failed.authentication.delay.ms": "1",
            "offsets.topic.num.partitions": "1",
            **(settings or {}),
        }
        self.clock = SkippingClock()
        self.running = self.enter_context(
            ThreadedBroker(directory / "data", *map("=".join, given.items()), clock=self.clock)
        )
        self.ports = {address.name: address.port for address in self.running.broker.addresses}
        self.port = self.ports["SASL_PLAINTEXT"]
        self.admin = self.enter_context(Wire(self.running.port))

    def connect(self, who=None, **options):
        wire = self.enter_context(Wire(self.port, **options))
        return wire if who is None else log_in(wire, who)

    def skip(self, duration_ms):
        self.clock.skipped_ms += duration_ms
        self.admin.ask(messages.ApiVersionsRequest(), 0)  # wakes the event loop

    def in_flight(self):
        """Return how many requests on SASL_PLAINTEXT are parked or held."""
        connections = self.running.broker._listeners["SASL_PLAINTEXT"].traffic.connections
        return sum(connection.is_busy for connection in list(connections))

    def metrics(self):
        families = security_families(local_client.ask(self.running.broker.local_socket_path, "statistics"))
        return {(one.name, *one.labels.values()): one.value for family in families for one in family.samples}

    def cli(self, line, listener="PLAINTEXT", stdin=None, status=0):
        result = CliRunner().invoke(
            root,
            [*line.split(), "-b", f"127.0.0.1:{self.ports[listener]}"],
            input=stdin,
            catch_exceptions=False,
        )
        assert result.exit_code == status, result.output
        return result.stderr if status else result.stdout
