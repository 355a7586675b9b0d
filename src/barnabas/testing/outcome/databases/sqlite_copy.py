"""A program that copies a SQLite database, with its journal or WAL file, without taking a lock.

The copy may include an unfinished write, just as the files would after a crash.

Even a read lock would make the service's commit fail, if the service has set no busy timeout.

The copy runs in a separate process because the service may be running inside the test's process. Closing a
file there would drop all POSIX locks that the process has on the file, including the service's.
"""

import sys
import time

_FILE_BYTES_MAX = 128 * 2**20
_WAL_HEADER_BYTES = 32


def _content(path: str) -> bytes:
    try:
        with open(path, "rb") as file:
            content = file.read(_FILE_BYTES_MAX + 1)
    except FileNotFoundError:
        return b""
    if len(content) > _FILE_BYTES_MAX:
        sys.exit(f"it is larger than {_FILE_BYTES_MAX // 2**20} MiB")
    return content


def _copy(source: str, target: str, timeout_s: float) -> None:
    deadline_s = time.monotonic() + timeout_s
    while time.monotonic() < deadline_s:
        files = {suffix: _content(source + suffix) for suffix in ("", "-journal", "-wal")}
        # While a WAL keeps its header, it only gains frames, and SQLite ignores a torn one.
        if (
            _content(source) == files[""]
            and _content(source + "-journal") == files["-journal"]
            and _content(source + "-wal")[:_WAL_HEADER_BYTES] == files["-wal"][:_WAL_HEADER_BYTES]
        ):
            for suffix, content in files.items():
                with open(target + suffix, "wb") as file:
                    file.write(content)
            return
        time.sleep(0.002)
    sys.exit("it did not stop changing")


if __name__ == "__main__":
    try:
        _copy(sys.argv[1], sys.argv[2], float(sys.argv[3]))
    except OSError as error:
        sys.exit(error.strerror)
