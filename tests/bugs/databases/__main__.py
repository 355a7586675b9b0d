"""Explores services of the collection, several at once, and prints their causes, reruns and seconds."""

import argparse
import os
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

from harness.postgres import running_postgres
from tests.bugs.databases import services


def explore(collection, name, server_url, given, folder):
    """Explore one service, keep its output in its own folder, and return its line of the table."""
    directory = folder / name
    directory.mkdir(parents=True, exist_ok=True)
    variables = {}
    if histories := os.environ.get("BARNABAS_KEEP_HISTORIES"):
        variables["BARNABAS_KEEP_HISTORIES"] = str(Path(histories, name).resolve())
    collection.command(collection.SERVICES[name][0])  # a first build does not count
    began_s = time.monotonic()
    options = ["--kafka-explore", f"--kafka-explore-kinds={given.kinds}"]
    if given.strict:
        options += [
            "--kafka-explore-strict",
            *(f"--kafka-explore-accept={text}" for text in collection.ACCEPTED.get(name, ())),
        ]
    found = collection.run_test(name, directory, server_url, *options, **variables)
    took_s = time.monotonic() - began_s
    (directory / "output.txt").write_text(found.output)
    if found.code and not (found.findings or found.acceptances):
        return f"{name:<21}ERROR: see {directory / 'output.txt'}"
    if name in collection.BUGS:
        result = "found" if found.findings else "missed"
    else:
        result = "FALSE ALARM" if found.findings else "FAILS" if found.code else "passes"
    causes = ", ".join(f"{cause} ({fault})" for fault, cause in dict.fromkeys(found.findings))
    details = causes or "  ".join(found.acceptances)
    return f"{name:<21}{result:<12}{found.reruns:>3} reruns {took_s:>4.0f} s  {details}"


def main(collection):
    """`collection` is the `services` module of a collection."""
    groups = {"bugs": collection.BUGS, "twins": collection.TWINS}
    parser = argparse.ArgumentParser(prog=f"python -m {collection.__package__}", description=__doc__)
    parser.add_argument(
        "names", nargs="+", choices=[*groups, *collection.SERVICES], metavar="NAME", help="%(choices)s"
    )
    parser.add_argument("--jobs", type=int, default=6, help="how many at once (default: %(default)s)")
    parser.add_argument("--kinds", default="default", help="the kinds of faults")
    parser.add_argument(
        "--strict", action="store_true", help="use strict mode, with the acceptances of each twin"
    )
    parser.add_argument("--output", type=Path, help="the folder for each service's output and report")
    options = parser.parse_args()
    names = dict.fromkeys(name for chosen in options.names for name in groups.get(chosen, [chosen]))
    folder = options.output or Path(tempfile.mkdtemp(prefix="explored-"))
    print(f"The output is in {folder}.", flush=True)
    with running_postgres() as url, ThreadPoolExecutor(options.jobs) as pool:
        runs = [pool.submit(explore, collection, name, url, options, folder) for name in names]
        for done in as_completed(runs):
            print(done.result(), flush=True)


if __name__ == "__main__":
    main(services)
