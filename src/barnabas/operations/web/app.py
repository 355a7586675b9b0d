"""The HTTP application: /metrics, /health, /health/live, /health/ready.

Handlers run on starlette's threads, because querying the broker blocks. Scrapes run one at a time, so
concurrent scrapers add no concurrent load.
"""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response
from starlette.routing import Route

from barnabas.net.local_client import CommandError, NoBrokerError
from barnabas.operations.web.hosts import is_misdirected

if TYPE_CHECKING:
    from barnabas.operations.web.scrape import Scraper

CONCURRENT_REQUESTS_MAX = 32
"""Concurrent connections; further ones get 503."""

_MISDIRECTED = 421
_UNAVAILABLE = 503

_Endpoint = Callable[[Request], Response]


def make_app(scraper: Scraper, *, allowed_hosts: Sequence[str], is_on_loopback: bool) -> Starlette:
    def with_host_check(endpoint: _Endpoint) -> _Endpoint:
        """Guard a route that shows names of topics or groups."""

        def checked(request: Request) -> Response:
            # Prometheus reaches even a loopback address by a name, such as host.docker.internal.
            only_browsers = not is_on_loopback or _is_prometheus(request)
            if is_misdirected(request.headers, allowed_hosts, only_browsers=only_browsers):
                text = "Use localhost, an IP address or a name in console.allowed.hosts.\n"
                return PlainTextResponse(text, status_code=_MISDIRECTED)
            return endpoint(request)

        return checked

    def metrics(request: Request) -> Response:
        try:
            content_type, body = scraper.metrics(request.headers.get("accept", ""))
        except (NoBrokerError, CommandError) as error:
            return PlainTextResponse(f"{error}\n", status_code=_UNAVAILABLE)
        return Response(body, media_type=content_type)

    def live(request: Request) -> Response:
        """Whether the broker's event loop responds in time."""
        del request
        health, error = _fetch_health(scraper)
        if health is None:
            return JSONResponse({"status": "down", "problems": [error]}, status_code=_UNAVAILABLE)
        return JSONResponse({"status": "up"})

    def ready(request: Request) -> Response:
        """Whether the broker responds and is ready for clients."""
        del request
        health, error = _fetch_health(scraper)
        if health is None:
            return JSONResponse({"status": "down", "problems": [error]}, status_code=_UNAVAILABLE)
        status = "ready" if health["ready"] else "not ready"
        code = 200 if health["ready"] else _UNAVAILABLE
        return JSONResponse({**health, "status": status}, status_code=code)

    return Starlette(
        routes=[
            Route("/metrics", with_host_check(metrics)),
            Route("/health", live),
            Route("/health/live", live),
            Route("/health/ready", with_host_check(ready)),
        ]
    )


def _is_prometheus(request: Request) -> bool:
    """Whether Prometheus, or an agent that scrapes as it does, says that it sent the request."""
    headers = request.headers
    return "x-prometheus-scrape-timeout-seconds" in headers or "Prometheus/" in headers.get("user-agent", "")


def _fetch_health(scraper: Scraper) -> tuple[dict[str, object] | None, str]:
    try:
        return scraper.health(), ""
    except (NoBrokerError, CommandError) as error:
        return None, str(error)
