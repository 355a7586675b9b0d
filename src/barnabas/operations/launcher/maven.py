"""Finds the URL of Maven Central, or of its mirror in Maven's settings.xml."""

import os
import re
import shutil
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final
from urllib.parse import unquote, urlsplit
from xml.etree import ElementTree

from barnabas.operations.launcher.errors import LaunchError
from barnabas.security import http_client

CENTRAL: Final = "https://repo.maven.apache.org/maven2"


@dataclass(frozen=True, slots=True)
class Repository:
    """A Maven repository; `login` is USER:PASSWORD."""

    url: str = CENTRAL
    login: str | None = field(default=None, repr=False)

    def url_of(self, path: str) -> str:
        return f"{self.url.rstrip('/')}/{path}"

    def download(self, path: str, bytes_max: int, advance: Callable[[int], None]) -> bytes:
        """Return a file, reporting progress in bytes, or raise LaunchError."""
        url, headers = self.url_of(path), http_client.basic_login(self.login) if self.login else {}
        try:
            response = http_client.send(
                url, None, headers, timeout_s=60, bytes_max=bytes_max, advance=advance
            )
        except OSError as error:
            raise LaunchError(f"cannot download {url}: {error}") from None
        if response.status != 200:
            raise LaunchError(f"cannot download {url}: {response.status_text}")
        return response.content


def central_repository() -> Repository:
    """Return Maven Central, or the mirror that Maven would choose. Raises LaunchError."""
    paths = [Path.home() / ".m2/settings.xml"]
    if home := os.environ.get("MAVEN_HOME"):
        paths.append(Path(home, "conf/settings.xml"))
    elif program := shutil.which("mvn"):
        paths.append(Path(program).resolve().parent.parent / "conf/settings.xml")
    roots = [_parse(path) for path in paths if path.is_file()]
    mirrors = [one for root in roots for one in root.iterfind("{*}mirrors/{*}mirror") if _covers_central(one)]
    if not mirrors:
        return Repository()
    mirror = min(mirrors, key=lambda one: _text(one, "mirrorOf") != "central")  # an exact match comes first
    try:
        url = urlsplit(_text(mirror, "url"))
    except ValueError:
        url = urlsplit("")
    if _text(mirror, "blocked") == "true" or url.scheme not in ("http", "https", "file"):
        raise LaunchError(f"Maven's mirror {_text(mirror, 'id')!r} is blocked or has no valid URL")
    user, _, host = url.netloc.rpartition("@")
    logins = (
        f"{_text(server, 'username')}:{_text(server, 'password')}"
        for root in roots
        for server in root.iterfind("{*}servers/{*}server")
        if _text(server, "id") == _text(mirror, "id")
    )
    return Repository(url._replace(netloc=host).geturl(), next(logins, unquote(user) or None))


def _parse(path: Path) -> ElementTree.Element:
    try:
        return ElementTree.fromstring(path.read_bytes().lstrip())
    except (ElementTree.ParseError, OSError, ValueError, LookupError) as error:
        raise LaunchError(f"cannot read {path}: {error}") from None


def _covers_central(mirror: ElementTree.Element) -> bool:
    names = {name.strip() for name in _text(mirror, "mirrorOf").split(",")}
    return "!central" not in names and not names.isdisjoint(("central", "*", "external:*"))


def _text(parent: ElementTree.Element, name: str) -> str:
    text = parent.findtext("{*}" + name, "").strip().replace("${user.home}", str(Path.home()))
    return re.sub(r"\$\{env\.(\w+)}", lambda found: os.environ.get(found[1], found[0]), text)
