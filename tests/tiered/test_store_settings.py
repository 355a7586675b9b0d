"""Which endpoint an object store client uses, and that its errors reveal no secret."""

import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from barnabas.tiered.store import StoreError, open_store

SECRET = "FwoGZXIvYXdzEXAMPLE"


@pytest.fixture(autouse=True)
def static_credentials(monkeypatch):
    for name in "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN":
        monkeypatch.setenv(name, SECRET)
    monkeypatch.setenv("AZURE_STORAGE_ACCOUNT_NAME", "account")
    monkeypatch.setenv("AZURE_STORAGE_SAS_KEY", f"sig={SECRET}")
    monkeypatch.setenv("GOOGLE_SKIP_SIGNATURE", "true")


@contextmanager
def responding(status, body):
    """Yield the URL of a server on loopback, and the paths that it was asked for."""
    paths = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            paths.append(self.path)
            self.send_response_only(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body.encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", paths
        finally:
            server.shutdown()


@pytest.mark.parametrize(
    ("scheme", "variable"),
    [
        ("s3", "AWS_ENDPOINT_URL_S3"),
        ("s3", "AWS_ENDPOINT_URL"),
        ("s3", "AWS_ENDPOINT"),
        ("gs", "GOOGLE_BASE_URL"),
        ("az", "AZURE_STORAGE_ENDPOINT"),
        ("az", "AZURITE_BLOB_STORAGE_URL"),
    ],
)
def test_the_endpoint_setting_wins_over_the_environment(monkeypatch, scheme, variable):
    absent = f"<Error><Code>{'BlobNotFound' if scheme == 'az' else 'NoSuchKey'}</Code></Error>"
    with responding(404, absent) as (endpoint, asked), responding(404, absent) as (other, diverted):
        monkeypatch.setenv(variable, other)
        monkeypatch.setenv("AWS_BUCKET", "other")
        if variable.startswith("AZURITE"):
            monkeypatch.setenv("AZURE_STORAGE_USE_EMULATOR", "true")
        with pytest.raises(StoreError, match="is missing"):
            open_store(f"{scheme}://bucket/prefix", endpoint).get("key")
    assert diverted == []
    assert [path.partition("?")[0].replace("%2F", "/") for path in asked] == ["/bucket/prefix/key"]


@pytest.mark.parametrize("scheme", ["s3", "az"])
@pytest.mark.parametrize(
    ("status", "body", "cause"),
    [
        (400, f"<Error><Code>ExpiredToken</Code><Token-0>{SECRET}</Token-0></Error>", "400 (ExpiredToken)"),
        (400, f'\n\nDebug source:\nsource: {SECRET}, message: "{SECRET}"', "400 (Bad Request)"),
        (403, f"<Error><Code>AccessDenied</Code>{SECRET}</Error>", "refused the credentials (AccessDenied)"),
        (200, f"<a></{SECRET}>", "InvalidListResponse"),
    ],
)
def test_an_error_names_its_cause_and_no_secret(scheme, status, body, cause):
    with responding(status, body) as (endpoint, _), pytest.raises(StoreError) as raised:
        open_store(f"{scheme}://bucket", endpoint).children("a/")
    assert cause in str(raised.value)
    assert SECRET not in str(raised.value)


def test_the_value_of_an_invalid_variable_is_not_printed(monkeypatch):
    monkeypatch.setenv("AWS_SKIP_SIGNATURE", SECRET)
    with responding(404, "") as (endpoint, _), pytest.raises(StoreError, match="invalid value") as raised:
        open_store("s3://bucket", endpoint)
    assert SECRET not in str(raised.value)
