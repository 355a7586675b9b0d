"""An HTTP server on loopback that records its requests, and a token request to send to it."""

import threading
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from barnabas.security.client_config import ClientSecurity

CONTENT = '{"access_token": "t"}'


def token(url):
    properties = {"security.protocol": "SASL_SSL", "sasl.mechanism": "OAUTHBEARER"}
    for key, text in ("token.endpoint.url", url), ("client.id", "a"), ("client.secret", "b"):
        properties[f"sasl.oauthbearer.{key}"] = text
    return ClientSecurity.from_lookup(properties.get).credentials.token()


@contextmanager
def serving(respond, tls=None):
    """Yield a server with `url` and `requests`. `respond(request)` returns a status, a text and headers."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            server.requests.append(self)
            status, text, *headers = respond(self)
            self.send_response_only(status)
            for header in headers:
                self.send_header(*header)
            self.end_headers()
            with suppress(OSError):
                self.wfile.write(text.encode())

        do_POST = do_PUT = do_DELETE = do_CONNECT = do_GET  # noqa: N815

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.url, server.requests = f"http{'s' if tls else ''}://127.0.0.1:{server.server_port}", []
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
