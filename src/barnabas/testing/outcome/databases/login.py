"""Parses a database URL into the address, credentials and options for logging in.

The URL formats of libpq, SQLAlchemy, JDBC and R2DBC are supported.
"""

import ssl
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self
from urllib.parse import parse_qsl, unquote

from barnabas.testing.outcome.tables import UnreadableError
from barnabas.testing.proxy import split_address


@dataclass(frozen=True, slots=True, kw_only=True)
class Login:
    """The parts of a database URL.

    A part that the URL lacks is empty. `options` holds the URL's query parameters. Their names are converted
    to lower case and stripped of hyphens and underscores, so `SSL_Mode` becomes `sslmode`.
    """

    host: str
    port: int
    database: str
    user: str
    password: str = field(repr=False)
    options: dict[str, str] = field(repr=False)

    @classmethod
    def of(cls, url: str) -> Self:
        before, host, port, after = split_address(url)
        scheme, _, credentials = before.removesuffix("@").partition("://")
        user, _, password = credentials.partition(":")
        path, _, query = after.partition("?")
        if scheme in ("postgres", "postgresql"):  # libpq does not read + as a space
            query = query.replace("+", "%2B")
        options = {name.lower().replace("-", "").replace("_", ""): value for name, value in parse_qsl(query)}
        return cls(
            host=host,
            port=port,
            database=options.get("dbname", unquote(path.partition(";")[0].removeprefix("/"))),
            user=options.get("user", unquote(user)),
            password=options.get("password", unquote(password)),
            options=options,
        )

    def tls(self, default_mode: str = "prefer") -> ssl.SSLContext | bool | None:
        """Return an `SSLContext` if the database URL requires TLS, and False if it disables TLS.

        Return None if TLS is optional, as with `sslmode=prefer`.
        """
        options = self.options
        mode = options.get("sslmode") or options.get("ssl") or options.get("usessl") or default_mode
        mode = mode.lower().replace("_", "-")
        if mode in ("disable", "disabled", "false", "0"):
            return False
        if mode in ("allow", "prefer", "preferred"):
            return None
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = mode in ("verify-full", "verify-identity")
        if context.check_hostname or mode == "verify-ca":
            authority = options.get("sslrootcert") or options.get("sslca") or "system"
            if authority == "system":
                context.load_default_certs()
            else:
                context.load_verify_locations(Path(authority).expanduser())
        elif mode in ("require", "required", "true", "1", "trust", "no-verify"):
            context.verify_mode = ssl.CERT_NONE
        else:
            raise UnreadableError("the URL has an unknown sslmode")
        if "sslcert" in options:
            context.load_cert_chain(options["sslcert"], options.get("sslkey"), options.get("sslpassword", ""))
        return context
