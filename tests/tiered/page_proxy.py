"""An HTTP proxy in front of the S3 server that can respond in its place."""

import http.client
import threading
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness.s3 import S3

HTML = b"<html><head><title>Maintenance</title></head><body><p>Back soon</p></body></html>"
PAGES = {
    "404": (404, HTML),
    "empty 404": (404, b""),
    "HTML": (200, HTML),
    "JSON": (200, b'{"message": "maintenance"}'),
    "empty": (200, b""),
}


@contextmanager
def proxy_of(server, page_for):
    """Yield the server behind a proxy, which responds itself where `page_for(method, path)` has a page."""

    class Handler(BaseHTTPRequestHandler):
        def respond(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            if page := page_for(self.command, self.path):
                (status, content), headers = (
                    page,
                    {"ETag": '"5f3-264"', "Content-Length": len(page[1])}.items(),
                )
            else:
                with closing(http.client.HTTPConnection("127.0.0.1", server.port)) as connection:
                    connection.request(self.command, self.path, body, self.headers)
                    response = connection.getresponse()
                    status, content, headers = response.status, response.read(), response.getheaders()
            self.send_response_only(status)
            for name, value in headers:
                if name != "Transfer-Encoding":
                    self.send_header(name, value)
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_PUT = do_POST = do_DELETE = respond  # noqa: N815

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield S3(proxy.server_port)
        finally:
            proxy.shutdown()
