"""The manual's `console` and `python` blocks run in order against a broker and print what the page shows.

A `text` block after a Python block is its output. An example shown without output only has to succeed,
and a line of three dots stands for lines that the page leaves out. Three dots after a space stand for a part
of one line. A line that begins with `> ` continues a command.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from harness.broker import BarnabasBroker

ROOT = Path(__file__).parents[2]
BLOCK = re.compile(r"```(console|python)\n(.*?)```(?:\n\n```text\n(.*?)```)?", re.DOTALL)


def examples(text):
    for language, code, output in BLOCK.findall(text):
        if language == "python":
            yield [sys.executable, "-c", code], output
        else:
            for line, shown in re.findall(r"^\$ (.*(?:\n> .*)*)\n((?:[^$].*\n)*)", code, re.MULTILINE):
                yield ["sh", "-c", line.replace("\n> ", "\n")], shown


def check_example(command, shown, address, data_home):
    environment = os.environ | {
        "BARNABAS_BOOTSTRAP_SERVER": address,
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "XDG_DATA_HOME": str(data_home),
    }
    done = subprocess.run(
        command, cwd=data_home, env=environment, capture_output=True, text=True, timeout=120, check=False
    )
    assert done.returncode == 0, f"{command[-1]}\n{done.stderr}"
    if shown:
        parts = [" .*".join(map(re.escape, part.split(" ..."))) for part in re.split(r"(?m)^\.\.\.\n", shown)]
        pattern = r"(?:.*\n)+".join(parts)
        assert re.fullmatch(pattern, done.stdout), f"{command[-1]}\n{done.stdout}"
    return done.stdout


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize(
    ("page", "count"),
    [
        ("README.md", 5),
        ("docs/getting-started.md", 8),
        ("docs/concepts/overview.md", 5),
        ("docs/concepts/log.md", 5),
        ("docs/concepts/produce.md", 3),
        ("docs/concepts/fetch.md", 4),
        ("docs/concepts/replication.md", 1),
        ("docs/concepts/groups.md", 5),
        ("docs/concepts/transactions.md", 3),
        ("docs/guides/share-groups.md", 6),
        ("docs/reference/python-api.md", 2),
    ],
)
def test_the_examples_of_a_page_succeed_and_print_the_documented_output(page, count, tmp_path):
    with BarnabasBroker(tmp_path) as broker:
        text = (ROOT / page).read_text(encoding="utf-8").replace("localhost:9092", broker.bootstrap)
        found = list(examples(text.replace("/var/lib/barnabas", str(broker.data_dir))))
        assert len(found) == count
        for command, shown in found:
            check_example(command, shown, broker.bootstrap, tmp_path)


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("is_slow_reader", [False, True])
def test_getting_started_ends_with_a_stuck_group(tmp_path, is_slow_reader):
    page = (ROOT / "docs/getting-started.md").read_text(encoding="utf-8")
    _install, start, last = re.findall(r"(?s)```sh\n(.*?)```", page)
    serve = [sys.executable, "-m", *start.replace("8080", "0").split(), "--listen=127.0.0.1:0"]
    with subprocess.Popen(serve, stdout=subprocess.PIPE, text=True) as broker:
        try:
            address = broker.stdout.readline().split()[-1]
            for command, shown in examples(page.replace("localhost:9092", address)):
                check_example(command, shown, address, tmp_path)
            if is_slow_reader:
                watch = ["barnabas", "explain", "group", "billing", "--watch=45"]
                printed = check_example(watch, "", address, tmp_path)
                assert printed.startswith("Status: unknown.")
                assert "A scheduled job between two runs looks the same" in printed
            printed = check_example(["sh", "-ec", last], "", address, tmp_path)
            assert re.search(r"(?m)^(Status: stuck.*)\.\.\.$", page)[1] in printed, printed
        finally:
            broker.terminate()
