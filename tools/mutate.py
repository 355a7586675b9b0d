"""Mutation tests of the rules: `./dev mutate [RULE...]`.

Each rule's file in tests/rules lists mutations: a source file, a text to find and its replacement. A mutation
is applied to a copy of src, and the rule's tests must then fail. They must pass on an unchanged copy.

Mutations match text instead of line numbers, so they survive nearby edits; a unit test checks that each still
applies. A library that mutates every operator was rejected: thousands of mutants say little about a rule, and
take most of an hour.
"""

import argparse
import compileall
import os
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT))

from harness.rules import Break, Rule, load_rules  # noqa: E402

TEST_TIMEOUT_S = 60
"""A mutation may hang a test. That counts as detected."""

BREAK_TIMEOUT_S = 240
"""The timeout for all tests of a rule, with a margin for a busy machine."""

FOLDERS_QUICKEST_FIRST = ("tests/unit", "tests/server", "tests/net", "tests/fuzz")
"""The first failure ends a mutation's run, so quick tests go first."""

_TESTS_FAILED = 1  # pytest's exit status; others mean that the tests did not run


def main() -> int:
    parser = argparse.ArgumentParser(description="Break each rule and see that its tests fail.")
    parser.add_argument("rules", nargs="*", metavar="RULE", help="F12, or R for all of a kind; default: all")
    parser.add_argument("--jobs", type=int, default=2, help="breaks tried at the same time")
    options = parser.parse_args()
    rules, names = load_rules(), {name.upper() for name in options.rules}
    unknown = sorted(names.difference(*({rule.name.upper(), rule.name[0]} for rule in rules)))
    if unknown:
        parser.error(f"no such rule: {', '.join(unknown)}")
    compileall.compile_dir(ROOT / "src", quiet=1)
    chosen = [rule for rule in rules if not names or names & {rule.name.upper(), rule.name[0]}]

    tests = sorted({test for rule in chosen for test in rule.tests})
    print(f"{len(tests)} tests of {len(chosen)} rules on the code as it is ...", flush=True)
    with copy_of_source() as source:
        status, output = run_tests(source, tests, timeout_s=1800)
    if status != 0:
        print(output)
        print("mutate: these must pass before anything is broken")
        return 1

    work = [(rule, broken) for rule in chosen for broken in rule.breaks]
    unnoticed = 0
    with ThreadPoolExecutor(options.jobs) as pool:
        for line, noticed in pool.map(lambda item: try_break(*item), work):
            print(line, flush=True)
            unnoticed += not noticed
    print(f"{len(work) - unnoticed} of {len(work)} breaks were noticed")
    return 1 if unnoticed else 0


@contextmanager
def copy_of_source() -> Iterator[Path]:
    """Yield a temporary copy of src, with its compiled files."""
    with tempfile.TemporaryDirectory(prefix="barnabas-mutate-") as folder:
        os.chmod(folder, 0o755)  # test brokers may run as another user
        yield shutil.copytree(ROOT / "src", Path(folder) / "src")


def try_break(rule: Rule, broken: Break) -> tuple[str, bool]:
    """Run a rule's tests on a mutated copy of src; return a report line and whether they failed or hung."""
    started = time.monotonic()
    with copy_of_source() as source:
        path = source.parent / broken.file
        path.write_text(broken.applied_to(path.read_text()))
        if path.suffix == ".c":
            compile_extension(path.parent)
        status, output = run_tests(source, sorted(rule.tests, key=duration_rank), timeout_s=BREAK_TIMEOUT_S)
    seconds = time.monotonic() - started
    if status == _TESTS_FAILED:
        failed = next(
            (line for line in output.splitlines() if line.startswith(("FAILED ", "ERROR tests"))), "?"
        )
        test = failed.removeprefix("FAILED ").partition(" - ")[0].partition("[")[0]
        return f"{rule.name:4} noticed {seconds:5.1f} s  {broken.what}: {test}", True
    tail = "\n".join(output.splitlines()[-15 if status else -1 :])
    word = "UNNOTICED" if status == 0 else f"the tests did not run (exit {status})"
    return f"{rule.name:4} {word}  {broken.what} ({broken.file})\n{tail}", False


def compile_extension(folder: Path) -> None:
    command = [
        "cc",
        "-std=c23",
        "-shared",
        "-fPIC",
        "-O1",
        "-isystem",
        sysconfig.get_path("include"),
        *folder.glob("*.c"),
    ]
    subprocess.run([*command, "-o", folder / "_speedups.abi3.so"], check=True)


def duration_rank(test: str) -> int:
    """Return a sort key: quicker folders first."""
    folders = [number for number, folder in enumerate(FOLDERS_QUICKEST_FIRST) if test.startswith(folder)]
    return folders[0] if folders else len(FOLDERS_QUICKEST_FIRST)


def run_tests(source: Path, tests: list[str], *, timeout_s: int) -> tuple[int, str]:
    """Run pytest against the package in `source`; return (status, output). A timeout counts as failed."""
    environment = {**os.environ, "PYTHONPATH": str(source), "PYTHONDONTWRITEBYTECODE": "1"}
    command = [
        sys.executable, "-m", "pytest", "-x", "-q", "-p", "no:cacheprovider", "--no-header", "--tb=short",
        f"--timeout={TEST_TIMEOUT_S}", "-rfE", *tests,
    ]  # fmt: skip
    try:
        done = subprocess.run(
            command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False, timeout=timeout_s
        )
    except subprocess.TimeoutExpired:
        return _TESTS_FAILED, "FAILED by taking too long"
    return done.returncode, done.stdout + done.stderr


if __name__ == "__main__":
    sys.exit(main())
