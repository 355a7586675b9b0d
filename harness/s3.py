"""A real S3 server (MinIO) on loopback, and a proxy that adds latency and outages.

Every client gets an explicit endpoint and static credentials, so none looks for credentials elsewhere.
"""

import contextlib
import http.client
import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from obstore.store import S3Store

from barnabas.tiered.store import CloudStore
from harness import toolchain
from harness.ports import free_ports
from harness.waiting import wait_until

BUCKET = "tiered"
ACCESS_KEY = "test-access-key"
SECRET_KEY = "test-secret-key"
REGION = "us-east-1"


@dataclass(frozen=True)
class S3:
    port: int
    bucket: str = BUCKET
    secret_key: str = SECRET_KEY

    @property
    def options(self) -> dict[str, str]:
        """The options for obstore's S3 client."""
        return {
            "endpoint": f"http://127.0.0.1:{self.port}",
            "region": REGION,
            "access_key_id": ACCESS_KEY,
            "secret_access_key": self.secret_key,
        }

    def store(self, prefix: str) -> CloudStore:
        return CloudStore(f"s3://{self.bucket}/{prefix}", self.options)

    def client(self) -> S3Store:
        return S3Store(self.bucket, client_options={"allow_http": True}, **self.options)

    def names(self, prefix: str) -> set[str]:
        """Return the first path component after `prefix` of every object under it."""
        return {
            item["path"].removeprefix(prefix).split("/")[0] for item in self.client().list(prefix).collect()
        }

    def overrides(self, prefix: str) -> dict[str, str]:
        """Return the broker settings, without credentials, for tiering to `prefix` in the bucket."""
        return {
            "remote.log.storage.system.enable": "true",
            "remote.log.storage.url": f"s3://{self.bucket}/{prefix}",
            "remote.log.storage.endpoint": self.options["endpoint"],
            "remote.log.storage.region": REGION,
        }

    def program(self, *arguments: str) -> list[str]:
        """Return a command that runs Python, by default `-m barnabas`, with only these AWS credentials."""
        unset = [
            f"-u{name}" for name in os.environ if name.startswith("AWS_") or name.upper().endswith("_PROXY")
        ]
        credentials = [f"AWS_ACCESS_KEY_ID={ACCESS_KEY}", f"AWS_SECRET_ACCESS_KEY={self.secret_key}"]
        return ["env", *unset, *credentials, sys.executable, *(arguments or ("-m", "barnabas"))]


@contextlib.contextmanager
def running(directory: Path) -> Iterator[S3]:
    """Run MinIO with one empty bucket."""
    minio = toolchain.conda_program("minio-server", "minio")
    (directory / "data" / BUCKET).mkdir(parents=True, exist_ok=True)
    environment = {
        "HOME": str(directory),
        "MINIO_ROOT_USER": ACCESS_KEY,
        "MINIO_ROOT_PASSWORD": SECRET_KEY,
        "MINIO_UPDATE": "off",
        "MINIO_CALLHOME_ENABLE": "off",
        "MINIO_BROWSER": "off",
        "MINIO_CI_CD": "on",  # accepts the root file system and preallocates less memory
    }
    log_path = directory / "minio.log"
    (port,) = free_ports(1)
    command = [minio, "server", "--address", f"127.0.0.1:{port}", directory / "data"]
    with (
        log_path.open("wb") as log,
        subprocess.Popen(command, env=environment, stdout=log, stderr=log) as process,
    ):
        try:
            wait_until(partial(_is_up_or_gone, process, log_path, port), log_path.read_text, 90)
            assert process.poll() is None, f"MinIO did not start:\n{log_path.read_text()}"
            yield S3(port)
        finally:
            process.kill()


def _is_ready(port: int) -> bool:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        connection.request("GET", "/minio/health/cluster")
        return connection.getresponse().status == 200


class Proxy:
    """A TCP proxy to the S3 server that injects latency and outages.

    Attributes:
        s3: the server, reached through the proxy.
        latency_s: added to each GET.
        is_down: if set, a connection is closed as soon as it carries data.
        flowing: an Event; requests hang while it is cleared.
    """

    def __init__(self, server: S3) -> None:
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._server = server
        self.s3 = S3(self._listener.getsockname()[1])
        self.latency_s = 0.0
        self.is_down = False
        self.flowing = threading.Event()
        self.flowing.set()
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=self._listener.accept()[:1], daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with (
            contextlib.suppress(OSError),
            client,
            socket.create_connection(("127.0.0.1", self._server.port)) as server,
        ):
            responses = threading.Thread(target=self._forward, args=(server, client), daemon=True)
            responses.start()
            self._forward(client, server)
            responses.join()

    def _forward(self, source: socket.socket, target: socket.socket) -> None:
        buffer = memoryview(bytearray(1 << 20))
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while (size := source.recv_into(buffer)) and self.flowing.wait() and not self.is_down:
                if buffer[:5] == b"GET /":
                    time.sleep(self.latency_s)
                target.sendall(buffer[:size])
        for end in (source, target):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self.is_down = True
        self.flowing.set()
        with self._listener, contextlib.suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)


def _is_up_or_gone(process: subprocess.Popen[bytes], log_path: Path, port: int) -> bool:
    return process.poll() is not None or (
        f"API: http://127.0.0.1:{port}" in log_path.read_text() and _is_ready(port)
    )
