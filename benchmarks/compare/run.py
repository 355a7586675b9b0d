"""Compare Barnabas, as pip installs it, with Apache Kafka. Writes results.jsonl and results.md."""

import argparse
import contextlib
import os
import re
import resource
import shlex
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Collection, Iterator
from functools import partial
from pathlib import Path

from benchmarks.compare import brokers, host
from benchmarks.compare.comparison import ROUNDS, SECONDS, Comparison, reason_of
from benchmarks.compare.programs import PROGRAMS
from benchmarks.compare.publishing import publish, publish_tables
from benchmarks.compare.report import render
from benchmarks.compare.results import OURS, PEER, Results
from benchmarks.compare.workloads import WORKLOADS
from harness.kafka import is_serving
from harness.toolchain import ToolchainMissingError, conda_program

Launcher = Callable[..., brokers.Broker]
EXIT_BUSY = 3
BROKERS = ("barnabas", "kafka")
FULL_RUN = (*WORKLOADS, *(name for name, program in PROGRAMS.items() if not program.runs_on_request))


def main() -> int:
    options = parse(sys.argv[1:])
    if options.list:
        workloads = WORKLOADS | PROGRAMS
        for name, workload in workloads.items():
            print(name.ljust(max(map(len, workloads)) + 1), workload.title)
        print("brokers: " + ", ".join(BROKERS))
        return 0
    if options.report:
        print(write_report(Results(options.report), options.publisher))
        return 0
    output = options.resume or options.output or host.ROOT / ".bench" / time.strftime("%Y%m%d-%H%M%S")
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
    if not options.resume:
        (output / "results.jsonl").write_text("")
    results = Results(output / "results.jsonl")
    print(f"results go to {output}", flush=True)
    with tempfile.TemporaryDirectory(dir=directory) as scratch:
        rounds = f"up to {options.rounds}" if options.is_timed else options.rounds
        setup = {"Hardware": host.describe(directory), "Rounds": f"{rounds} of {options.seconds:g} s"}
        launchers = prepare(options, Path(scratch), setup)
        begin(results, options.workloads, setup)
        compare(options, Path(scratch), launchers, results)
    for name in filter(PROGRAMS.__contains__, options.workloads):
        with recorded(name, results):
            PROGRAMS[name].run(name, options.python, results, quick=options.quick)
    finish(results, busy)
    print(write_report(results, options.publisher))
    if failed := results.failed_workloads():
        print(f"failed: {','.join(failed)}; repeat them with --resume {output} --workloads", file=sys.stderr)
    return 1 if results.select("failed", server=OURS) else 0


def prepare(options: argparse.Namespace, scratch: Path, setup: dict[str, str]) -> list[Launcher]:
    """Return a launcher for each broker, and add its version to `setup`."""
    launchers: list[Launcher] = []
    if "barnabas" in options.brokers:
        try:
            setup[OURS] = brokers.install(options.python, scratch / "venv", "[web]")
        except subprocess.CalledProcessError:
            sys.exit(f"cannot install Barnabas with {options.python}")
        launchers.append(partial(brokers.Barnabas, scratch / "venv"))
    if "kafka" in options.brokers and not WORKLOADS.keys().isdisjoint(options.workloads):
        try:
            setup[PEER] = brokers.describe_kafka()
            launchers.append(brokers.Kafka)
        except ToolchainMissingError as missing:
            print(f"skipping Apache Kafka: {missing}", file=sys.stderr)
    os.sync()
    return launchers


def begin(results: Results, workloads: Collection[str], setup: dict[str, str]) -> None:
    """Record the setup and drop earlier figures of `workloads`, or exit if the run had another setup."""
    earlier = results.about()
    for key, value in setup.items():
        if earlier.get(key, value) != value:
            sys.exit(f"cannot resume: the run has {key}: {earlier[key]}, not {value}")
    results.remove(workloads)
    command = f"`{shlex.join(['./dev', 'bench', *sys.argv[1:]])}`"
    results.add(about=setup if earlier else {"Command": command, **setup})
    if earlier:
        results.add(resumed=list(workloads))


def finish(results: Results, busy_before: float) -> None:
    results.add(busy=max(busy_before, host.busy_share()))
    busy = max(results.select("busy"))
    warning = ". **The machine was busy, so the figures are unreliable.**"
    about = {
        "Date": f"{time.strftime('%Y-%m-%d')}, {sum(results.select('finished_in_s')) / 60:.1f} minutes",
        "Other CPU use": f"at most {busy:.0%} before and after" + warning * (busy > host.BUSY_SHARE_MAX),
    }
    if resumed := dict.fromkeys(name for names in results.select("resumed") for name in names):
        about["Measured after a restart"] = ", ".join(resumed)
    results.add(about=about)


@contextlib.contextmanager
def recorded(name: str, results: Results) -> Iterator[None]:
    """Record a workload's time and failure, and bring the report up to date."""
    print(f"\n{time.strftime('%X')} {(WORKLOADS | PROGRAMS)[name].title}", flush=True)
    began = time.monotonic()
    try:
        yield
    except Exception as error:  # the other workloads are still measured
        traceback.print_exc()
        results.add(workload=name, case="all", server=OURS, failed=reason_of(error))
    results.add(workload=name, finished_in_s=time.monotonic() - began)
    write_report(results)


def compare(options: argparse.Namespace, scratch: Path, launchers: list[Launcher], results: Results) -> None:
    """Measure the single-node workloads. They share running brokers, so that Apache Kafka stays warm."""
    made: list[brokers.Broker] = []
    with contextlib.ExitStack() as stack:
        for name in filter(WORKLOADS.__contains__, options.workloads):
            workload = WORKLOADS[name].only(options.cases)
            shared = not workload.starts_brokers
            with recorded(name, results):
                if not (shared and made and all(is_serving(broker.port) for broker in made)):
                    stack.close()
                    made.clear()
                    comparison = Comparison(
                        results, options.rounds, options.seconds, options.warm_up, options.is_timed
                    )
                    for launch in launchers:
                        folder = stack.enter_context(tempfile.TemporaryDirectory(dir=scratch))
                        made.append(launch(Path(folder), workload.settings, shared=shared))
                        stack.callback(made[-1].kill)
                    for broker in made if shared else ():
                        broker.start()
                comparison.run(name, workload, made)


def write_report(results: Results, publisher: Callable[[Results, Path], None] | None = None) -> Path:
    if "servers" in results.about():
        sys.exit(f"{results.path} has the workloads of an earlier version; use that version to report it")
    path = results.path.with_name("results.md")
    path.write_text(render(results))
    if publisher is not None:
        publisher(results, host.ROOT)
    return path


def names_among(known: Collection[str], text: str) -> list[str]:
    """Parse comma-separated names, and return them in the order of `known`."""
    chosen = text.split(",")
    for name in chosen:
        if name not in known:
            raise argparse.ArgumentTypeError(f"{name} is not one of {', '.join(known)}")
    return [name for name in known if name in chosen]


def interpreter(name: str) -> str:
    """Return the path of a Python. For `bundle`, install the build that the release's lock file names."""
    if name != "bundle":
        return name
    lock = (host.ROOT / "tools" / "release" / "conda.lock").read_text()
    platform = "64" if os.uname().machine == "x86_64" else os.uname().machine
    version, build = re.findall(rf"runtime linux-{platform} python python-(.+)-(.+)\.conda", lock)[0]
    return str(conda_program(f"python={version}={build}", "python3"))


def parse(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="./dev bench", description=__doc__)
    add = parser.add_argument
    add("--brokers", type=partial(names_among, BROKERS), default=BROKERS)
    add(
        "--workloads",
        type=partial(names_among, WORKLOADS | PROGRAMS),
        help="default: the single-node comparisons; with --resume, what failed or --publish would add",
    )
    add(
        "--python",
        default=sys.executable,
        type=interpreter,
        help="interpreter to install Barnabas for, or `bundle` for that of the bundles (default: this one)",
    )
    add(
        "--cases",
        type=re.compile,
        metavar="REGEX",
        help="measure the matching rows (default: the published rows; `.` is all)",
    )
    add(
        "--rounds",
        type=int,
        help=f"measurements per broker and case (default: as many as the schedule allows, up to {ROUNDS})",
    )
    add("--seconds", type=float, help=f"duration of a measurement (default: {SECONDS})")
    add("--warm-up", type=float, metavar="FACTOR", help="scale the limits on warm-up time")
    add("--quick", action="store_true", help="check that everything runs: one short round, no warm-up")
    add("--busy-ok", action="store_true", help="run even if other programs use the CPUs")
    add("--directory", type=Path, help="directory for the brokers' files (default: the output directory)")
    add("--output", type=Path, help="directory for the results (default: a new one in .bench)")
    add(
        "--publish",
        action="store_true",
        help="measure all but scale, links and test-libraries; rewrite the published figures",
    )
    add(
        "--publish-tables",
        action="store_true",
        help="put only the tables of --workloads into docs/benchmarks.md, and keep its other tables",
    )
    add("--resume", type=Path, metavar="DIRECTORY", help="measure workloads again, into the run in DIRECTORY")
    add("--report", type=Path, help="only write the report for a results.jsonl")
    add("--list", action="store_true", help="list the workloads and brokers")
    options = parser.parse_args(arguments)
    if options.publish_tables and (options.publish or options.quick):
        parser.error("--publish-tables excludes --publish and --quick")
    options.publisher = publish_tables if options.publish_tables else publish if options.publish else None
    if options.resume:
        if not (options.resume / "results.jsonl").is_file():
            parser.error(f"{options.resume} has no results.jsonl")
        if options.workloads is None:
            earlier = Results(options.resume / "results.jsonl")
            options.workloads = [
                name
                for name in WORKLOADS | PROGRAMS
                if name in earlier.failed_workloads() or (name in FULL_RUN and not earlier.is_complete(name))
            ]
    elif options.publish:
        if options.workloads is not None:
            print("the page comes from one run, so all workloads are measured; see --resume", file=sys.stderr)
        options.workloads = [*FULL_RUN]
    elif options.workloads is None:
        options.workloads = [*WORKLOADS]
    options.is_timed = options.rounds is None and not options.quick
    for name, normal, quick in (("rounds", ROUNDS, 1), ("seconds", SECONDS, 0.3), ("warm_up", 1, 0)):
        if getattr(options, name) is None:
            setattr(options, name, quick if options.quick else normal)
    if options.rounds < 1 or options.seconds <= 0 or options.warm_up < 0:
        parser.error("--rounds and --seconds must be positive, and --warm-up must not be negative")
    return options


if __name__ == "__main__":
    sys.exit(main())
