"""A huge file, a huge request and a full disk each get a message."""

import os
import resource
import subprocess
import sys
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest

from barnabas.testing import KafkaBroker

pytestmark = pytest.mark.extended


@pytest.fixture(scope="module")
def kafka():
    with KafkaBroker(schema_registry=True, console=True, topics=["orders", "files"]) as started:
        started.produce("orders", "x" * 1000)
        yield started


def run(kafka, line, *, unbuffered="", stdout=subprocess.PIPE, **options):
    variables = {"BARNABAS_BOOTSTRAP_SERVER": kafka.bootstrap_servers, "PYTHONUNBUFFERED": unbuffered}
    return subprocess.run(
        [sys.executable, "-m", "barnabas", *line.split()],
        env=os.environ | kafka.hooks.variables() | variables,
        stdout=stdout,
        stderr=subprocess.PIPE,
        text=True,
        check=False,
        **options,
    )


@pytest.mark.parametrize(
    ("line", "limit"),
    [
        ("produce files huge.json --input whole --quiet", "256 MiB"),
        ("produce files --value-schema huge.json", "32 MiB"),
        ("schemas register orders-value huge.json", "32 MiB"),
    ],
)
def test_a_huge_file_is_refused_with_the_limit(kafka, tmp_path, line, limit):
    with (tmp_path / "huge.json").open("wb") as file:
        file.truncate(2 << 30)
    done = run(kafka, line, cwd=tmp_path, stdin=subprocess.DEVNULL)
    assert (done.returncode, done.stderr.count("\n")) == (1, 1), done.stderr
    assert ("huge.json" in done.stderr, f"larger than {limit}" in done.stderr) == (True, True)


def test_endless_input_is_refused_and_a_large_file_is_sent_whole(kafka):
    with open("/dev/zero", "rb") as endless:
        assert "larger than 256 MiB" in run(kafka, "produce files --input whole", stdin=endless).stderr
    assert run(kafka, "produce files --input whole --codec lz4", input="ab\n" * 1_000_000).returncode == 0
    assert [record.value for record in kafka.records("files")] == [b"ab\n" * 1_000_000]


@pytest.mark.parametrize("is_chunked", [False, True])
@pytest.mark.parametrize(
    ("url", "path", "kind", "status"),
    [
        ("schema_registry_url", "/subjects/a/versions", "application/json", 413),
        ("schema_registry_url", "/subjects/a/versions", "text/plain", 415),
        ("console_url", "/produce?topic=orders", "application/x-www-form-urlencoded", 403),
    ],
)
def test_a_client_that_sends_50_mb_before_it_reads_gets_the_refusal(
    kafka, url, path, kind, status, is_chunked
):
    body = b" " * 50_000_000
    with closing(HTTPConnection(urlsplit(getattr(kafka, url)).netloc, timeout=60)) as connection:
        headers = {"Content-Type": kind, "Connection": "close"}
        connection.request("POST", path, iter([body]) if is_chunked else body, headers)
        response = connection.getresponse()
        assert (response.status, bool(response.read())) == (status, True)


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs /dev/full")
@pytest.mark.parametrize(
    "line",
    [
        "consume orders --from-beginning --exit-at-end --quiet",
        "topics list --output json",
        "--help",
    ],
)
def test_output_into_a_full_disk_gets_one_line(kafka, line):
    with open("/dev/full", "wb") as full:
        done = run(kafka, line, stdout=full)
    assert (done.returncode, done.stderr) == (1, "barnabas: cannot write: No space left on device\n")


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs /dev/full")
def test_serve_with_its_output_on_a_full_disk_ends_with_the_message(kafka):
    with open("/dev/full", "wb") as full:
        done = run(kafka, "serve --ephemeral --listen 127.0.0.1:0", stdout=full)
    assert (done.returncode, "Traceback" in done.stderr) == (1, False)
    assert done.stderr.endswith("barnabas: cannot write: No space left on device\n")


@pytest.mark.parametrize("unbuffered", ["", "1"])
def test_a_group_does_not_commit_a_record_of_which_only_a_part_fitted(kafka, tmp_path, unbuffered):
    line = f"consume orders --from-beginning --exit-at-end --quiet --group g{unbuffered}"
    with (tmp_path / "out").open("wb") as out:
        done = run(
            kafka,
            line,
            unbuffered=unbuffered,
            stdout=out,
            preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (100, 100)),
        )
    assert (done.returncode, done.stderr) == (1, "barnabas: cannot write: File too large\n")
    assert run(kafka, line).stdout == "x" * 1000 + "\n"
