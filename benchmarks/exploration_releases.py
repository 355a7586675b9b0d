"""Times a default exploration of services in tests/bugs, with this checkout and with an earlier release.

    python -m benchmarks.exploration_releases [--release COMMIT] [--jobs 4] [--mode restarted] [LANGUAGE ...]

Each language has a correct service and one with a bug. An exploration mostly waits, so several run at once.
`postgres` is Python with a database, and `tutorial` is the strict run of the tutorial's fixed service.
Neither side uses the C extension.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from benchmarks.tables import table, verdict
from harness import bug_collection, toolchain
from harness.postgres import running_postgres
from harness.releases import release_program

SERVICES = {
    "spring": ("correct", "skips_failures"),
    "node": ("correct", "output_queued"),
    "python": ("plain correct", "plain ignores_delivery"),
    "go": ("correct", "commits_first"),
    "postgres": ("upsert", "credits_again"),
    "tutorial": ("fixed",),
}
DATABASE_TESTS = {"upsert": "test_stores", "credits_again": "test_credits"}
TARGET = 1.2


class Result(NamedTuple):
    seconds: float
    reruns: str
    causes: str


def write_tutorial(folder: Path) -> None:
    page = (toolchain.TESTS.parent / "docs/guides/testing-exploration.md").read_text()
    service, test, fix = re.findall(r"(?s)```python\n(.*?)```", page)
    (folder / "billing.py").write_text(re.sub(r"def send_invoice.*\n.*\n", fix, service))
    (folder / "test_billing.py").write_text(test)


def explore(source: Path, language: str, service: str) -> Result:
    variables = {"PYTHONPATH": str(source), "BARNABAS_PURE": "1", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = ["pytest", "-p", "barnabas.testing.pytest_plugin", "--basetemp=tmp", "--kafka-explore"]
    with tempfile.TemporaryDirectory() as folder, ExitStack() as servers:
        if language == "python":
            bug_collection.write_python_test(Path(folder), service)
        elif language == "tutorial":
            write_tutorial(Path(folder))
            command.append("--kafka-explore-strict")
        elif language == "postgres":
            name, collection = service.split(maxsplit=1)[0], bug_collection.FOLDER / "databases"
            shutil.copy(collection / "ordinary.py", Path(folder, "test_payments.py"))
            variables["SERVICE_COMMAND"] = json.dumps(
                [sys.executable, str(collection / "python/sinks.py"), name]
            )
            variables["TEST_DATABASE_URL"] = servers.enter_context(running_postgres())
            command.append(f"test_payments.py::{DATABASE_TESTS[name]}")
        else:
            program = [*bug_collection.command(language), *service.split()]
            command = ["barnabas", "run", "--explore", *bug_collection.TOPICS, "--", *program]
        began_s = time.monotonic()
        output = subprocess.run(
            [sys.executable, "-m", *command], cwd=folder, env=os.environ | variables, text=True,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False,
        ).stdout  # fmt: skip
        seconds = time.monotonic() - began_s
    if not (reruns := re.search(r"in (\d+) rerun", output)):
        sys.exit(f"{language} {service} was not explored:\n{output[-4000:]}")
    return Result(seconds, reruns[1], " ".join(sorted(set(re.findall(r"(?m) \[(\w+)\]$", output)))))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--release", default="464e570d")
    parser.add_argument("--jobs", type=int, default=4)
    parser.add_argument("--mode", choices=bug_collection.MODES, default="restarted")
    parser.add_argument("languages", nargs="*", default=list(SERVICES))
    given = parser.parse_args()
    cases = [(one, f"{service} {given.mode}") for one in given.languages for service in SERVICES[one]]
    for language in set(given.languages) - {"python", "postgres", "tutorial"}:
        bug_collection.command(language)
    with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor(given.jobs) as pool:
        release_program(given.release, Path(folder))
        sources = Path(folder, given.release, "src"), toolchain.TESTS.parent / "src"
        subprocess.run([sys.executable, "-m", "compileall", "-q", *sources], check=True)
        started = [[pool.submit(explore, source, *case) for source in sources] for case in cases]
        pairs = [(old.result(), new.result()) for old, new in started]
    lines = [("Service", "Seconds", "Ratio", "Reruns", "Causes")]
    for case, (old, new) in zip(cases, pairs, strict=True):
        times = f"{old.seconds:.0f} to {new.seconds:.0f}", f"{new.seconds / old.seconds:.2f}"
        causes = new.causes if old.causes == new.causes else f"{old.causes} to {new.causes}"
        lines.append((" ".join(case), *times, f"{old.reruns} to {new.reruns}", causes))
    total = sum(new.seconds for _, new in pairs) / sum(old.seconds for old, _ in pairs)
    print(table(lines), f"In total {total:.2f}; {verdict(total, TARGET)}", sep="\n\n")


if __name__ == "__main__":
    main()
