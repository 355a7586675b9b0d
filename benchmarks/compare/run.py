"""Compare Barnabas, as pip installs it, with Apache Kafka. Writes results.jsonl and results.md."""

import argparse
import contextlib
import os
import resource
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Collection
from functools import partial
from pathlib import Path

from benchmarks.compare import brokers, host
from benchmarks.compare.comparison import Comparison
from benchmarks.compare.programs import PROGRAMS
from benchmarks.compare.publishing import merged
from benchmarks.compare.report import render
from benchmarks.compare.results import OURS, PEER, Results
from benchmarks.compare.workloads import WORKLOADS
from harness.toolchain import ToolchainMissingError

EXIT_BUSY = 3
BROKERS = ("barnabas", "kafka")
FORMER_BROKERS = {"compiled": "barnabas"} | dict.fromkeys(("tansu", "noida", "mock", "sendfile", "nginx"), "")
FORMER_WORKLOADS = {
    "small-requests": "headline",
    "large-fetches": "fetch-path",
    "many-partitions": "fetch-path",
    "kafka-tools": "java",
    "groups": "requests",
}


def main() -> int:
    options = parse(sys.argv[1:])
    if options.list:
        workloads = WORKLOADS | PROGRAMS
        for name, workload in workloads.items():
            print(name.ljust(max(map(len, workloads)) + 1), workload.title)
        print("brokers: " + ", ".join(BROKERS))
        return 0
    if options.report:
        write_report(Results(options.report), options.publish)
        return 0
    output = options.output or host.ROOT / ".bench" / time.strftime("%Y%m%d-%H%M%S")
    directory = (options.directory or output).resolve()
    for folder in (output, directory):
        folder.mkdir(parents=True, exist_ok=True)
    if host.file_system(directory) in ("tmpfs", "ramfs"):
        print(f"{directory} is in memory; choose a disk with --directory", file=sys.stderr)
        return 2
    busy = host.busy_share()
    if busy > host.BUSY_SHARE_MAX and not options.busy_ok:
        print(f"other programs use {busy:.0%} of the CPUs; wait, or pass --busy-ok", file=sys.stderr)
        return EXIT_BUSY
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # unwinding stops the brokers
    (output / "results.jsonl").write_text("")
    results = Results(output / "results.jsonl")
    command = shlex.join(["./dev", "bench", *sys.argv[1:]])
    results.add(about={"Command": f"`{command}`", "Hardware": host.describe(directory)})
    began = time.monotonic()
    with tempfile.TemporaryDirectory(dir=directory) as scratch:
        compare(options, Path(scratch), results)
    for name in filter(PROGRAMS.__contains__, options.workloads):
        print(f"\n{PROGRAMS[name].title}", flush=True)
        PROGRAMS[name].run(name, options.python, results)
    busy_after = host.busy_share()
    warning = ". **The machine was busy, so the figures are unreliable.**"
    results.add(
        about={
            "Date": f"{time.strftime('%Y-%m-%d')}, {(time.monotonic() - began) / 60:.1f} minutes",
            "Rounds": f"{options.rounds} of {options.seconds:g} s",
            "Other CPU use": f"{busy:.0%} before, {busy_after:.0%} after"
            + (warning if max(busy, busy_after) > host.BUSY_SHARE_MAX else ""),
        }
    )
    write_report(results, options.publish)
    return 1 if results.select("failed", server=OURS) else 0


def compare(options: argparse.Namespace, scratch: Path, results: Results) -> None:
    launchers: list[Callable[..., brokers.Broker]] = []
    if "barnabas" in options.brokers:
        try:
            results.add(about={OURS: brokers.install(options.python, scratch / "venv")})
        except subprocess.CalledProcessError:
            sys.exit(f"cannot install Barnabas with {options.python}")
        launchers.append(partial(brokers.Barnabas, scratch / "venv"))
    if "kafka" in options.brokers and not WORKLOADS.keys().isdisjoint(options.workloads):
        try:
            results.add(about={PEER: brokers.describe_kafka()})
            launchers.append(brokers.Kafka)
        except ToolchainMissingError as missing:
            print(f"skipping Apache Kafka: {missing}", file=sys.stderr)
    os.sync()
    comparison = Comparison(results, options.rounds, options.seconds, options.warm_up)
    sharing_brokers = defaultdict(list)
    for name in filter(WORKLOADS.__contains__, options.workloads):
        sharing_brokers[WORKLOADS[name].starts_brokers, *WORKLOADS[name].settings.items()].append(name)
    for (starts_brokers, *settings), names in sharing_brokers.items():
        with contextlib.ExitStack() as stack:
            made = [
                launch(Path(tempfile.mkdtemp(dir=scratch)), dict(settings), tls=not starts_brokers)
                for launch in launchers
            ]
            for broker in made:
                stack.callback(broker.kill)
                if not starts_brokers:
                    broker.start()
            for name in names:
                print(f"\n{WORKLOADS[name].title}", flush=True)
                comparison.run(name, WORKLOADS[name], made)


def write_report(results: Results, publish: bool) -> None:
    if any("servers" in about for about in results.select("about")):
        sys.exit(f"{results.path} has the workloads of an earlier version; use that version to report it")
    text = render(results)
    path = results.path.with_name("results.md")
    path.write_text(text)
    if publish:
        page = host.ROOT / "docs" / "benchmarks.md"
        page.write_text(
            merged(page.read_text(), text, [one.title for one in (WORKLOADS | PROGRAMS).values()])
        )
    print(path)


def names_among(known: Collection[str], former: dict[str, str], text: str) -> list[str]:
    """Parse comma-separated names, replacing former names by their successors."""
    chosen = set()
    for name in text.split(","):
        if name in former:
            fate = f"replaced by {former[name]}" if former[name] else "no longer measured"
            print(f"{name} is {fate}", file=sys.stderr)
        elif name not in known:
            raise argparse.ArgumentTypeError(f"{name} is not one of {', '.join(known)}")
        chosen.add(former.get(name, name))
    return [name for name in known if name in chosen]


def parse(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="./dev bench", description=__doc__)
    add = parser.add_argument
    add("--brokers", type=partial(names_among, BROKERS, FORMER_BROKERS), default=BROKERS)
    add(
        "--workloads",
        type=partial(names_among, WORKLOADS | PROGRAMS, FORMER_WORKLOADS),
        help="default: the single-node comparisons; with --publish, all",
    )
    add("--python", default=sys.executable, help="interpreter to install Barnabas for (default: this one)")
    add("--rounds", type=int, help="measurements per broker and case (default: 3)")
    add("--seconds", type=float, help="duration of a measurement (default: 1)")
    add("--warm-up", type=float, metavar="FACTOR", help="scale the limits on warm-up time")
    add("--quick", action="store_true", help="check that everything runs: one short round, no warm-up")
    add("--busy-ok", action="store_true", help="run even if other programs use the CPUs")
    add("--directory", type=Path, help="directory for the brokers' files (default: the output directory)")
    add("--output", type=Path, help="directory for the results (default: a new one in .bench)")
    add("--publish", action="store_true", help="also replace these workloads in docs/benchmarks.md")
    add("--report", type=Path, help="only write the report for a results.jsonl")
    add("--list", action="store_true", help="list the workloads and brokers")
    options = parser.parse_args(arguments)
    if options.workloads is None:
        options.workloads = [*WORKLOADS, *(PROGRAMS if options.publish else ())]
    for name, normal, quick in (("rounds", 3, 1), ("seconds", 1, 0.3), ("warm_up", 1, 0)):
        if getattr(options, name) is None:
            setattr(options, name, quick if options.quick else normal)
    if options.rounds < 1 or options.seconds <= 0 or options.warm_up < 0:
        parser.error("--rounds and --seconds must be positive, and --warm-up must not be negative")
    return options


if __name__ == "__main__":
    sys.exit(main())
