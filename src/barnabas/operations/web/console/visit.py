"""One page request: its parameters, its user's view of the cluster, and sorted, paged tables."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any, cast
from urllib.parse import urlencode

from barnabas.base.config_values import config_text, ungrouped
from barnabas.base.errors import ErrorCode
from barnabas.client import admin
from barnabas.client.errors import BrokerError
from barnabas.client.partitioner import PARTITIONERS
from barnabas.client.selection import is_internal_name
from barnabas.net.local_client import ask
from barnabas.operations.diagnosis.watches import Diagnoses
from barnabas.operations.redrive.jobs import Jobs
from barnabas.operations.registry.formats import Parser
from barnabas.operations.registry.store import Store
from barnabas.operations.web.console.access import TIMEOUT_S, Sessions, Target, UserCluster
from barnabas.operations.web.console.history import Activity, LagHistory
from barnabas.operations.web.console.protos import Protos
from barnabas.operations.web.console.resent import ResentRecords
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.security.resources import Operation
from barnabas.security.sasl.client import Credentials

if TYPE_CHECKING:
    from barnabas.operations.registry.formats.protobuf_files import LocalMessages

PAGE_ROWS = 25

Row = dict[str, Any]


class InputError(Exception):
    """Invalid user input; the message is shown to the user."""


def url(path: str, /, **query: object) -> str:
    """Return a URL with the non-empty parameters. A path could not hold group names like `..` or `a/b`."""
    text = urlencode(
        {key: value for key, value in query.items() if value not in (None, "")}, errors="replace"
    )
    return f"{path}?{text}" if text else path


def config_value(name: str, typed: str) -> str:
    """Return a config's value with a duration or size as a number, or raise InputError."""
    try:
        return config_text(name, typed.strip())
    except ValueError as error:
        raise InputError(f"{error}.") from None


def integer(text: str, what: str, low: int = 0, bits: int = 32) -> int:
    """Parse a number that fits a signed protocol field, or raise InputError."""
    high = (1 << bits - 1) - 1
    try:
        if low <= (number := int(ungrouped(text))) <= high:
            return number
    except ValueError:
        pass
    raise InputError(f"{what} must be a whole number from {low} to {high}, not {text[:40]!r}.")


def name_and_value(line: str, what: str) -> tuple[str, str]:
    """Split a line of a field at its first `=`, or raise InputError."""
    name, equals, value = line.partition("=")
    if not equals:
        raise InputError(f"Write {what} as name=value, one per line.")
    return name, value


@dataclass
class Console:
    """State shared by all requests."""

    target: Target
    broker_socket: str
    activity: Activity
    sessions: Sessions = field(default_factory=Sessions)
    lags: LagHistory = field(default_factory=LagHistory)
    diagnoses: Diagnoses = field(default_factory=Diagnoses)
    store: Store = field(default_factory=Store)
    parser: Parser = field(default_factory=Parser)
    protos: Protos = field(default_factory=Protos)
    redrives: Jobs = field(default_factory=Jobs)
    resent: ResentRecords = field(default_factory=ResentRecords)


@dataclass
class Table:
    """One page of rows. The URL parameters `NAME_skip` and `NAME_sort` select it."""

    name: str
    rows: Sequence[Any]
    total: int
    skip: int = 0
    sort: str = ""


class Visit:
    """One HTTP request to the console, with broker connections that open on first use and end with it.

    Attributes:
        shown: the facts that the page's form rests on; see `previews.py`.
    """

    def __init__(self, console: Console, path: str, query: Mapping[str, str], token: str) -> None:
        self.console = console
        self.path = path
        self.query = query
        self.form: Mapping[str, str] = {}
        self.shown = ""
        self.token = token
        self.credentials: Credentials | None = console.sessions.find(token)
        self.cluster = UserCluster(console.target, self.credentials)
        self._cache: dict[object, object] = {}

    def cached[Result](self, read: Callable[[Visit], Result]) -> Result:
        """Return `read(self)`, which is called only once for this request."""
        if read not in self._cache:
            self._cache[read] = read(self)
        return cast(Result, self._cache[read])

    @property
    def login(self) -> str:
        """The key of what is remembered for this user alone."""
        return self.token if self.credentials else ""

    def text(self, name: str, default: str = "") -> str:
        return self.form.get(name, self.query.get(name)) or default

    def number(self, name: str, default: int = 0, low: int = 0, bits: int = 32) -> int:
        text = self.text(name)
        return integer(text, name.replace("_", " ").capitalize(), low, bits) if text else default

    @property
    def form_id(self) -> str:
        """The id that the page's address gives its form, or "" if the form needs a new one."""
        return "" if self.form else self.query.get("form", "")

    def choice(self, name: str, *choices: str) -> str:
        """Return a request parameter that must be one of `choices`, by default the first."""
        if (found := self.text(name, choices[0])) not in choices:
            raise InputError(f"{name.replace('_', ' ').capitalize()} must be one of {', '.join(choices)}.")
        return found

    @property
    def may_change_topic(self) -> bool:
        return not self.console.target.is_read_only and not is_internal_name(self.text("topic"))

    def partitioner(self, default: str) -> str:
        return self.choice("partitioner", *dict.fromkeys([default, *PARTITIONERS]))

    def link(self, **changes: object) -> str:
        return url(self.path, **{**self.query, **changes})

    def table(self, name: str, rows: Iterable[Row], sort: str) -> Table:
        """Return one page of sorted rows, chosen by the parameters `NAME_sort` and `NAME_skip`.

        `sort` is the default key; a leading `-` sorts descending. Unknown values come last.
        """
        rows, sort = list(rows), self.text(f"{name}_sort", sort)
        key = sort.removeprefix("-")
        known = [row for row in rows if isinstance(row.get(key), str | int | float)]
        known.sort(key=lambda row: row[key], reverse=key != sort)
        known += [row for row in rows if not isinstance(row.get(key), str | int | float)]
        skip = min(self.number(f"{name}_skip"), max(0, len(rows) - 1) // PAGE_ROWS * PAGE_ROWS)
        return Table(name, known[skip : skip + PAGE_ROWS], len(rows), skip, sort)

    @cached_property
    def protos(self) -> LocalMessages | str:
        return self.console.protos.load()

    def message_name(self, part: str) -> str:
        """Return the Protobuf message that is chosen or configured for the "key" or "value", or ""."""
        entry = self.text("topic") + ":key" * (part == "key")
        name = self.text(f"{part}_message", self.console.target.protobuf_messages.get(entry, ""))
        return "" if name == "-" else name

    @cached_property
    def described(self) -> Any:
        request = m.DescribeClusterRequest(
            include_cluster_authorized_operations=True, include_fenced_brokers=True
        )
        return self.cluster.request_any(ApiKey.DESCRIBE_CLUSTER, request)

    @property
    def may_inspect(self) -> bool:
        """Whether the user has Describe on the cluster, or the broker needs no login."""
        return not self.console.target.mechanisms or bool(
            self.described.cluster_authorized_operations & 1 << Operation.DESCRIBE
        )

    def permitted_topics(self, names: Iterable[str], operation: Operation) -> set[str]:
        names = set(names)
        if not self.console.target.mechanisms or not names:
            return names
        return admin.permitted_topics(self.cluster, names, operation)

    def _require_inspection(self) -> None:
        if not self.may_inspect:
            raise BrokerError(
                ErrorCode.CLUSTER_AUTHORIZATION_FAILED, "This page needs Describe on the cluster"
            )

    def ask(self, command: str, **arguments: object) -> Any:
        """Run an admin socket command if the user has Describe on the cluster; the socket checks nothing."""
        self._require_inspection()
        return ask(self.console.broker_socket, command, arguments, timeout_s=TIMEOUT_S)

    def activity(self) -> Activity:
        self._require_inspection()
        self.console.activity.sample()
        return self.console.activity
