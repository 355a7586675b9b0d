"""Routes, the checks that every request passes, logins and error pages."""

import secrets
import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from importlib.resources import files
from urllib.parse import parse_qsl

from anyio import CapacityLimiter, to_thread
from jinja2 import Environment, PackageLoader, StrictUndefined
from starlette.applications import Starlette
from starlette.requests import ClientDisconnect, Request
from starlette.responses import HTMLResponse, PlainTextResponse, RedirectResponse, Response
from starlette.routing import Route

from barnabas.base.config_values import config_words, editable_config_text
from barnabas.base.errors import ApiError, ErrorCode, ProtocolError
from barnabas.client.errors import BrokerError, ClientError, ConnectionLostError, LoginError, error_name
from barnabas.client.key_formats import KEY_FORMATS
from barnabas.client.number_formats import NUMBER_FORMATS
from barnabas.net.local_client import CommandError, NoBrokerError
from barnabas.operations.diagnosis.statuses import GroupStatuses
from barnabas.operations.diagnosis.watches import Diagnoses
from barnabas.operations.redrive.choices import ChoiceNeededError
from barnabas.operations.registry.errors import RegistryError
from barnabas.operations.registry.formats import Parser
from barnabas.operations.registry.store import Store
from barnabas.operations.web.console import (
    charts,
    fetches,
    formats,
    groups,
    overview,
    purge,
    records,
    redrive,
    resend,
    reset,
    schemas,
    topics,
)
from barnabas.operations.web.console.access import Target, UserCluster
from barnabas.operations.web.console.choices import choice_text
from barnabas.operations.web.console.download import DOWNLOADS_MAX, Download
from barnabas.operations.web.console.history import Activity
from barnabas.operations.web.console.previews import Fact, PreviewNeededError, require_unchanged
from barnabas.operations.web.console.protos import Protos
from barnabas.operations.web.console.submissions import Outcome, Submissions
from barnabas.operations.web.console.visit import PAGE_ROWS, Console, InputError, Row, Table, Visit, url
from barnabas.operations.web.hosts import is_allowed_host
from barnabas.security.sasl.client import Credentials
from barnabas.security.sasl.exchange import OAUTHBEARER

FORM_BYTES_MAX = 4 << 20
_THREADS_MAX = 8
_SEARCH_THREADS_MAX = 2
_STATIC = {"/console.css": "text/css", "/console.js": "text/javascript", "/icon.svg": "image/svg+xml"}
_HEADERS = {
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
    "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    "Cache-Control": "no-store",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
}
_FAILURES = (InputError, ClientError, NoBrokerError, CommandError, ApiError, ProtocolError, RegistryError)


@dataclass(frozen=True)
class Page:
    """A URL of the console.

    Attributes:
        section: its navigation entry.
        view: returns the template's variables. After an error only the template's `controls` block is shown.
        submit: handles a POST and returns the redirect URL.
        facts: reads again what the form showed, before `submit` may write; see `previews.py`.
        has_form_id: its address has the id of its form; see `submissions.py`.
    """

    template: str
    section: str = ""
    view: Callable[[Visit], Row | Response] = lambda _: {}
    submit: Callable[[Visit], str] | None = None
    facts: Callable[[Visit], Iterable[Fact]] | None = None
    has_form_id: bool = False


def _try_login(target: Target, credentials: Credentials) -> None:
    with UserCluster(target, credentials) as cluster:
        cluster.refresh([])


def _has_lost_login(visit: Visit) -> bool:
    """Whether this broker now refuses the session's credentials. Another broker's refusal proves nothing."""
    try:
        if visit.credentials is not None:
            _try_login(visit.console.target, visit.credentials)
    except ClientError as error:
        return isinstance(error, LoginError)
    return False


def _log_in(visit: Visit) -> str:
    target, secret = visit.console.target, visit.form.get("password", "")
    mechanism = visit.choice("mechanism", *target.mechanisms)
    user = "" if mechanism == OAUTHBEARER else visit.text("user")
    credentials = Credentials(mechanism, user, secret, token=secret.strip)
    _try_login(target, credentials)
    visit.console.sessions.close(visit.token)
    visit.token = visit.console.sessions.open(credentials)
    wanted = visit.text("next")
    return wanted if wanted.partition("?")[0] in PAGES else "/"


def _log_out(visit: Visit) -> str:
    visit.console.sessions.close(visit.token)
    return "/login"


PAGES: dict[str, Page] = {
    "/": Page("overview", "Overview", overview.overview),
    "/fetches": Page("fetches", "Fetches", fetches.fetches),
    "/explain": Page("explain", "Fetches", fetches.explain),
    "/topics": Page("topics", "Topics", topics.topics),
    "/new-topic": Page("new_topic", "Topics", topics.new_topic_form, topics.create, topics.cluster_facts),
    "/topic": Page("topic", "Topics", topics.topic),
    "/topic-add-partitions": Page(
        "add_partitions", "Topics", topics.partitions_form, topics.add_partitions, topics.partition_facts
    ),
    "/configs": Page("configs", "Topics", topics.topic_configs),
    "/configs-change": Page(
        "change_config", "Topics", topics.config_form, topics.change_config, topics.config_facts
    ),
    "/records": Page("records", "Topics", records.records),
    "/record": Page("record", "Topics", records.record),
    "/produce": Page(
        "produce", "Topics", topics.produce_form, topics.produce, topics.produce_facts, has_form_id=True
    ),
    "/resend": Page("resend", "Topics", resend.form, resend.send, resend.facts),
    "/redrive": Page("redrive", "Topics", redrive.preview, redrive.start, redrive.facts),
    "/redrive-progress": Page(
        "redrive_progress", "Topics", redrive.progress, redrive.stop, redrive.job_facts
    ),
    "/purge": Page("purge", "Topics", purge.preview_purge, purge.purge_records, purge.facts),
    "/delete": Page("delete", "Topics", purge.preview_delete, purge.delete, purge.facts),
    "/groups": Page("groups", "Groups", groups.group_list),
    "/group": Page("group", "Groups", groups.group),
    "/reset": Page("reset", "Groups", reset.preview, reset.apply, reset.facts),
    "/transactions": Page("transactions", "Transactions", groups.open_transactions),
    "/schemas": Page("schemas", "Schemas", schemas.subjects),
    "/subject": Page("subject", "Schemas", schemas.subject),
    "/login": Page("login", submit=_log_in),
    "/logout": Page("login", submit=_log_out),
}


def make_console(
    target: Target,
    broker_socket: str,
    store: Store | None,
    parser: Parser | None,
    statuses: GroupStatuses,
) -> Starlette:
    """Return the console's web application, and start a thread that samples the broker's activity."""
    console = Console(
        target,
        broker_socket,
        Activity(broker_socket),
        store=store or Store(),
        parser=parser or Parser(),
        protos=Protos(target.protobuf_paths),
        diagnoses=Diagnoses(statuses),
    )
    threading.Thread(target=console.activity.follow, daemon=True).start()
    return Starlette(routes=[Route("/{path:path}", _Site(console).serve, methods=["GET", "POST"])])


class _Site:
    def __init__(self, console: Console) -> None:
        self._console = console
        self._cookie = f"barnabas-{console.target.port}"  # browsers share cookies between a host's ports
        self._threads = CapacityLimiter(_THREADS_MAX)  # slow pages must not starve health checks
        self._search_threads = CapacityLimiter(_SEARCH_THREADS_MAX)  # nor searches the other pages
        self._downloads: list[Download] = []
        self._submissions = Submissions()
        self._templates = Environment(
            loader=PackageLoader(__package__),
            autoescape=True,
            undefined=StrictUndefined,
            trim_blocks=True,
            lstrip_blocks=True,
            auto_reload=False,
        )
        self._templates.filters.update(formats.FILTERS)
        self._templates.globals.update(
            url=url,
            plot=charts.plot,
            Table=Table,
            PAGE_ROWS=PAGE_ROWS,
            NUMBER_FORMATS=NUMBER_FORMATS,
            KEY_FORMATS=KEY_FORMATS,
            payload_note=formats.payload_note,
            config_words=config_words,
            editable_config_text=editable_config_text,
            target=console.target,
            random_id=secrets.token_urlsafe,
            RecordEncoder=schemas.RecordEncoder,
            format_names=schemas.format_names,
        )

    async def serve(self, request: Request) -> Response:
        response = self._refusal(request) or await self._route(request)
        response.headers.update(_HEADERS)
        return response

    def _refusal(self, request: Request) -> Response | None:
        host, origin = request.headers.get("host", ""), request.headers.get("origin")
        if not is_allowed_host(host, self._console.target.allowed_hosts):
            return PlainTextResponse("This host name is not in console.allowed.hosts.\n", 421)
        if (origin or request.method == "POST") and origin not in (f"http://{host}", f"https://{host}"):
            return PlainTextResponse("The Origin header must match the Host header.\n", 403)
        return None

    async def _route(self, request: Request) -> Response:
        path = request.scope["path"]
        if path in _STATIC:
            return Response((files(__package__) / f"static{path}").read_bytes(), media_type=_STATIC[path])
        token = request.cookies.get(self._cookie, "")
        visit = Visit(self._console, path, dict(request.query_params), token)
        page, is_post = PAGES.get(path), request.method == "POST"
        if page is None or (is_post and page.submit is None):
            return self._render(Page("base"), visit, {"error": "There is no such page."}, 404)
        if page.template == "login":
            if not self._console.target.mechanisms:
                return RedirectResponse("/", 303)
        elif self._console.target.mechanisms and visit.credentials is None:
            return RedirectResponse(url("/login", next=visit.link()), 303)
        elif self._console.target.is_read_only and page.submit:
            return self._render(
                Page("base", page.section), visit, {"error": "This console is read-only."}, 403
            )
        try:
            visit.form = await _read_form(request) if is_post else {}
        except InputError as error:
            render = partial(self._render, page, visit, {"error": str(error)}, 400)
            return await to_thread.run_sync(render, limiter=self._threads)  # a form may read the registry
        is_search = path == "/records" and any(
            map(visit.text, ("whole_key", "key", "value", "header", "before"))
        )
        threads = self._search_threads if is_search else self._threads
        response = await to_thread.run_sync(self._run, page, visit, is_post, limiter=threads)
        if isinstance(response, Download):
            return self._admitted(response)
        if visit.token != token:
            is_https = request.headers["origin"].startswith("https:")
            response.set_cookie(self._cookie, visit.token, httponly=True, samesite="strict", secure=is_https)
        return response

    def _admitted(self, download: Download) -> Response:
        self._downloads = [one for one in self._downloads if not one.is_done]
        if len(self._downloads) >= DOWNLOADS_MAX:
            return PlainTextResponse(f"{DOWNLOADS_MAX} downloads are running. Try again later.\n", 503)
        self._downloads.append(download)
        download.threads = self._search_threads
        return download

    def _run(self, page: Page, visit: Visit, is_post: bool) -> Response:
        if not (is_post and page.submit):
            return self._view(page, visit)
        outcome = self._submissions.once(visit, partial(_submit, page.submit, page.facts, visit))
        if outcome.status == 303:
            return RedirectResponse(_next_address(page, outcome), 303)
        if outcome.status == 409:
            again = Visit(self._console, visit.path, visit.query, visit.token)  # with nothing cached
            again.form = visit.form
            return self._view(page, again, refusal=outcome.text)
        visit.shown = visit.form.get("shown", "")
        return self._failed(page, visit, outcome)

    def _view(self, page: Page, visit: Visit, refusal: str = "") -> Response:
        """Build a page. `refusal` says why the submitted form gave this new preview."""
        try:
            with visit.cluster:
                found = page.view(visit)
        except _FAILURES as error:
            visit.form, visit.shown = {}, ""
            return self._failed(page, visit, _failure(error), refusal)
        if isinstance(found, Response):
            return found
        return self._render(page, visit, found | {"outdated": refusal}, 409 if refusal else 200)

    def _failed(self, page: Page, visit: Visit, failure: Outcome, refusal: str = "") -> Response:
        if failure.status == 403 and page.template != "login" and _has_lost_login(visit):
            self._console.sessions.close(visit.token)
            return RedirectResponse(url("/login", next=visit.link(), ended=1), 303)
        variables = {"error": failure.text, "needed_field": failure.field, "outdated": refusal}
        return self._render(page, visit, variables, failure.status)

    def _render(self, page: Page, visit: Visit, variables: Row, status: int = 200) -> Response:
        template = self._templates.get_template(f"{page.template}.html")
        defaults = {
            "visit": visit,
            "section": page.section,
            "error": None,
            "needed_field": "",
            "outdated": "",
        }
        return HTMLResponse(template.render(defaults | variables).encode(errors="backslashreplace"), status)


def _next_address(page: Page, outcome: Outcome) -> str:
    if not page.has_form_id:
        return outcome.text
    repeated = "&repeated=1" if outcome.is_late_repeat else ""
    return f"{outcome.text}&form={secrets.token_urlsafe()}{repeated}"


def _submit(
    submit: Callable[[Visit], str], facts: Callable[[Visit], Iterable[Fact]] | None, visit: Visit
) -> Outcome:
    try:
        with visit.cluster:
            if facts is not None:
                require_unchanged(visit, facts(visit))
            return Outcome(303, submit(visit))
    except _FAILURES as error:
        return _failure(error)


def _failure(error: Exception) -> Outcome:
    if isinstance(error, ChoiceNeededError):
        return Outcome(400, choice_text(error.reason, error.option), error.option)
    return Outcome(_status(error), str(error))


async def _read_form(request: Request) -> dict[str, str]:
    body = bytearray()
    try:
        async for chunk in request.stream():
            if len(body) <= FORM_BYTES_MAX:  # the rest is drained, or a browser would not show the error
                body += chunk
        if len(body) > FORM_BYTES_MAX:
            raise InputError(f"The form is larger than {FORM_BYTES_MAX >> 20} MiB. Use the command line.")
        fields = parse_qsl(body.decode(), keep_blank_values=True, errors="strict", max_num_fields=20)
    except ValueError, ClientDisconnect:
        raise InputError("The form is not URL-encoded UTF-8.") from None
    return {name: value.replace("\r\n", "\n") for name, value in fields}  # browsers submit LF as CRLF


def _status(error: Exception) -> int:
    if isinstance(error, PreviewNeededError):
        return 409
    if isinstance(error, RegistryError):
        return error.status
    if isinstance(error, BrokerError):
        if error.code in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.GROUP_ID_NOT_FOUND):
            return 404
        if error_name(error.code).endswith("AUTHORIZATION_FAILED"):
            return 403
    if isinstance(error, LoginError):
        return 403
    return 503 if isinstance(error, ConnectionLostError | NoBrokerError) else 400
