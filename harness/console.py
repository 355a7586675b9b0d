"""Web console test support: a broker, an HTTP client, headless Chromium, axe-core and Prometheus."""

import functools
import http.client
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlencode

from playwright.sync_api import Browser, sync_playwright

from harness import toolchain
from harness.broker import LONG_RUNNING, BarnabasBroker
from harness.ports import reserved_port

_OFFLINE = (
    "--disable-background-networking", "--disable-component-update", "--disable-quic", "--disable-sync",
    "--disable-gpu", "--no-first-run", "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
)  # fmt: skip


class ConsoleBroker(BarnabasBroker):
    console_port = 0

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.console_port}"

    def command(self) -> list[str]:
        line = [*super().command(), "--console", f"127.0.0.1:{self.console_port}"]
        if "log.dirs" in self._overrides:
            at = line.index("--data-dir")
            del line[at : at + 2]
        return line


@contextmanager
def console_broker(directory: Path, overrides: Mapping[str, str] | None = None) -> Iterator[ConsoleBroker]:
    """Yield a running broker with the web console, whose ports stay the same across restarts."""
    quick = {"group.initial.rebalance.delay.ms": "0"} | {
        f"{topic}.num.partitions": "1"
        for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
    }
    broker = ConsoleBroker(directory, overrides={**LONG_RUNNING, **quick, **(overrides or {})})
    with reserved_port() as broker.console_port, broker:
        yield broker


class Visitor:
    """An HTTP client that keeps its cookie and follows no redirects."""

    def __init__(self, url: str) -> None:
        self._address = url.removeprefix("http://").rstrip("/")
        self.cookie = ""

    def __call__(
        self, path: str, form: Mapping[str, object] | bytes | None = None, **headers: str
    ) -> tuple[int, str]:
        """Send a GET, or POST `form`; return the status and body. Empty headers are omitted."""
        headers = {
            "Cookie": self.cookie,
            "Origin": "" if form is None else f"http://{self._address}",
        } | headers
        body = urlencode(form) if isinstance(form, Mapping) else form
        connection = http.client.HTTPConnection(self._address, timeout=60)
        try:
            connection.request(
                "GET" if form is None else "POST", path, body, {k: v for k, v in headers.items() if v}
            )
            response = connection.getresponse()
            self.headers = response.headers
            self.cookie = response.getheader("Set-Cookie", self.cookie).partition(";")[0]
            return response.status, response.read().decode(errors="replace")
        finally:
            connection.close()

    def submit(self, path: str, fields: Mapping[str, object], **headers: str) -> tuple[int, str]:
        """Open a page, and POST `fields` with the facts that its form has shown."""
        shown = re.search(r'name="shown" value="([^"]*)"', self(path)[1])
        return self(path, {"shown": shown[1] if shown else "", **fields}, **headers)


@contextmanager
def open_browser() -> Iterator[Browser]:
    """Yield a headless Chromium that resolves no host names."""
    path = toolchain.chromium()
    with (
        sync_playwright() as playwright,
        playwright.chromium.launch(executable_path=path, args=_OFFLINE) as browser,
    ):
        yield browser


@functools.cache
def axe_source() -> str:
    folder = toolchain.installed_node(toolchain.HARNESS / "node", "axe").parent
    return (folder / "node_modules/axe-core/axe.min.js").read_text()


def prometheus() -> Path:
    return toolchain.conda_program("prometheus", "prometheus")
