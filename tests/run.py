"""What `./dev test` runs: set up the toolchains of the chosen tests, then run one pytest.

    python -m tests.run [--all | --extended | --slow | --area NAME] [--changed] [--exhaustive] [--portable]
        [--prepare] [pytest arguments]

One pytest with several workers keeps both cores busy and prints one summary; a run per kind of test takes
longer. conftest.py groups and orders the tests.
"""

import os
import shutil
import subprocess
import sys
import sysconfig
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

import pytest

from harness import console, kerberos, toolchain
from harness.areas import AREA_OF_PATH
from harness.rules import load_rules
from tests.changes import Checkout, NoCheckoutError

WORKERS = 4
"""For CI's two cores: tests spend almost half of their time waiting for clients, JVMs and timeouts."""

QUICK_WORKERS = 2
"""Quick tests wait less, and each worker collects all of them and starts helper processes of its own."""

SLOW_WORKERS = 3
"""A full-size run can keep both cores busy by itself."""

AREAS_MAX = 3
"""Nobody runs more areas than this for one change."""

OWN_FLAGS = frozenset(("--all", "--extended", "--changed", "--portable", "--prepare"))

SLOW_OPTIONS = ("--slow", "--area", "--exhaustive", "--fresh-seeds")

OPTIONS_WITH_VALUES = (
    "-c", "-k", "-m", "--area", "--basetemp", "--debug", "--deselect", "--ignore", "--ignore-glob",
    "--junit-xml", "--junitxml", "--log-file", "--rootdir",
)  # fmt: skip
"""Their values can look like paths, as in `-k clients`, but choose none."""

LEFT_OUT_EXTENDED = (
    "Left out: Apache Kafka, the Java, Go and Node.js clients, the browser, S3, and the longer cases.\n"
    "  To run them too: ./dev test --all"
)
LEFT_OUT_SLOW = "Left out: the full-size runs.\n  To run them too: ./dev test --slow, or one --area NAME"

DEBIAN_PACKAGES = {
    "kcat": "kcat",
    "systemd-analyze": "systemd",
    "ss": "iproute2",
    "nft": "nftables",
    "lowntfs-3g": "ntfs-3g",
    "chromium-headless-shell": "chromium-headless-shell",
    "g++": "g++",
    "make": "make",
    "pkg-config": "pkg-config",
    "zlib.h": "zlib1g-dev",
    "zstd.h": "libzstd-dev",
    "rapidjson/rapidjson.h": "rapidjson-dev",
    "openssl/ssl.h": "libssl-dev",
}
"""Program or C header -> the package that provides it. Debian's Java, Go and Node.js are too old."""

INTEROP = toolchain.TESTS / "interop"


@dataclass(frozen=True, slots=True)
class Toolchain:
    """A slow set-up step that runs before pytest, outside test timeouts.

    Attributes:
        users: the folders and files in tests/ that need it. An unlisted test sets it up itself.
        needs: keys of DEBIAN_PACKAGES.
        is_slow: only slow tests need it.
    """

    name: str
    users: tuple[str, ...]
    needs: tuple[str, ...] = ()
    prepare: Callable[[], object] = lambda: None
    is_slow: bool = False

    def is_used_by(self, chosen: list[Path]) -> bool:
        users = [toolchain.TESTS.resolve() / user for user in self.users]
        return any(one.is_relative_to(user) or user.is_relative_to(one) for one in chosen for user in users)


UNUSED_BY_BROKERS = r"site-packages/(babel|hypothesis|material|mkdocs|mypyc?|pip|pygments|pymdownx)/"


def compile_packages() -> None:
    """As root, brokers run as another user, who cannot write bytecode."""
    if os.geteuid() == 0:
        packages = sysconfig.get_path("purelib")
        subprocess.run(
            [sys.executable, "-m", "compileall", "-qq", "-x", UNUSED_BY_BROKERS, packages], check=False
        )


TOOLCHAINS = (
    Toolchain("the packages' bytecode", ("cluster", "server"), prepare=compile_packages),
    Toolchain(
        "Apache Kafka's jars and the Java helper",
        (
            "backup/test_running_clients.py", "cluster", "crash/test_kill.py", "damage/test_real_brokers.py",
            "fast_path/test_clients.py", "interop", "oracle", "security", "server/test_share_groups.py",
            "tiered/test_apache_kafka.py",
        ),
        prepare=lambda: (toolchain.kafka_classpath(), toolchain.compiled_java(INTEROP / "java")),
    ),
    Toolchain(
        "Kafka Streams",
        (
            "interop/test_exactly_once_streams.py", "interop/test_stream_processing.py",
            "diagnosis",
        ),
        prepare=lambda: toolchain.compiled_java(INTEROP / "streams", toolchain.streams_classpath),
    ),
    Toolchain(
        "the Go clients",
        (
            "backup/test_running_clients.py", "cluster", "fast_path/test_clients.py", "interop",
            "security/test_clients.py",
        ),
        prepare=lambda: toolchain.built_go(INTEROP / "go"),
    ),
    Toolchain(
        "MinIO",
        ("cluster", "install", "server/test_backup.py", "server/test_share_groups.py", "tiered"),
        prepare=lambda: toolchain.conda_program("minio-server", "minio"),
    ),
    Toolchain("MIT Kerberos and python-gssapi", ("kerberos",), prepare=kerberos.packages),
    Toolchain("Prometheus", ("console/test_dashboard.py",), prepare=console.prometheus),
    Toolchain("Chromium and axe-core", ("console",), ("chromium-headless-shell",), console.axe_source),
    Toolchain(
        "kafkajs",
        ("interop", "security/test_clients.py", "diagnosis", "testing/test_entry_points.py"),
        prepare=lambda: toolchain.installed_node(INTEROP / "node", "kafkajs"),
    ),
    Toolchain(
        "Confluent's client for Node.js",
        ("interop",),
        ("g++", "make", "pkg-config", "zlib.h", "zstd.h", "openssl/ssl.h"),
        lambda: toolchain.installed_node(INTEROP / "node", "confluent"),
        is_slow=True,
    ),
    Toolchain(
        "the schema registry's Go client",
        ("interop/test_schema_registry.py",),
        prepare=lambda: toolchain.built_go(INTEROP / "registry_go"),
    ),
    Toolchain(
        "Confluent's registry client for Go",
        ("interop/test_schema_registry.py",),
        prepare=lambda: toolchain.built_go(INTEROP / "registry_confluent_go"),
        is_slow=True,
    ),
    Toolchain(
        "the schema registry's Node.js clients",
        ("interop/test_schema_registry.py",),
        prepare=lambda: toolchain.installed_node(INTEROP / "registry_node", "clients"),
        is_slow=True,
    ),
    Toolchain("a volume that ignores case", ("server/test_letter_case.py",), ("lowntfs-3g",)),
    Toolchain("ss, which counts a connection's bytes", ("damage/test_real_brokers.py",), ("ss",)),
    Toolchain("systemd-analyze", ("server/test_single_node.py",), ("systemd-analyze",)),
    Toolchain("network namespaces", ("network",), ("ss", "nft")),
    Toolchain("TLS in the load generator", ("net/test_load_generator.py",), ("openssl/ssl.h",)),
    Toolchain("kcat", ("fast_path/test_clients.py", "interop", "kerberos"), ("kcat",)),
    Toolchain("librdkafka's tests", ("interop/test_librdkafka_suite.py",), ("rapidjson/rapidjson.h",)),
)  # fmt: skip


def main(arguments: list[str]) -> int:
    flags = OWN_FLAGS.intersection(arguments)
    arguments = [argument for argument in arguments if argument not in flags]
    chosen = chosen_paths(arguments)
    is_slow = any(argument.startswith(SLOW_OPTIONS) for argument in arguments)
    if problem := usage_problem(flags, arguments, is_slow=is_slow):
        print(f"tests: {problem}", file=sys.stderr)
        return pytest.ExitCode.USAGE_ERROR
    is_quick = not (chosen or is_slow or flags & {"--all", "--extended"})
    workers = 0 if chosen else SLOW_WORKERS if is_slow else QUICK_WORKERS if is_quick else WORKERS
    left_out = [] if chosen or is_slow else [LEFT_OUT_SLOW]
    if "--changed" in flags:
        try:
            chosen, areas = affected(Checkout(toolchain.TESTS.parent, load_rules()), is_quick=is_quick)
        except NoCheckoutError as error:
            print(f"tests: {error}", file=sys.stderr)
            return pytest.ExitCode.USAGE_ERROR
        print(f"tests: the uncommitted change affects {len(chosen)} test files", flush=True)
        if not chosen:
            return 0
        # First, or a final --debug would take a test file for its log and overwrite it.
        arguments = [*map(str, chosen), *arguments]
        workers = min(workers, len(chosen))
        options = " ".join(f"--area {area}" for area in areas)
        left_out = [f"Slow areas to run: ./dev test {options}" if areas else "No slow area is affected."]
    if is_quick:
        arguments.insert(0, "--tier=quick")
        left_out.insert(0, LEFT_OUT_EXTENDED + (" --changed" if "--changed" in flags else ""))
    else:
        toolchains = toolchains_for(chosen or paths_of_areas(arguments))
        prepare([one for one in toolchains if is_slow or not one.is_slow])
        arguments.insert(0, "--tier=extended" if "--extended" in flags else "--tier=all")
    if "--prepare" in flags:  # only the toolchains, so that CI can build them while other tests run
        return 0
    status = run_pytest(arguments, workers, is_portable="--portable" in flags)
    for line in left_out:
        print(line)
    return 0 if "--changed" in flags and status == pytest.ExitCode.NO_TESTS_COLLECTED else status


def usage_problem(flags: frozenset[str], arguments: list[str], *, is_slow: bool) -> str | None:
    if "--extended" in flags and (is_slow or "--all" in flags):
        return "--all and --slow include the extended tests; leave out --extended"
    if "--changed" in flags and chosen_paths(arguments):
        return "--changed chooses the paths itself"
    for argument in without_values(arguments):
        if argument.startswith("tests/") and not chosen_paths([argument]):
            return f"there is no {argument}"  # pytest would say so only after all toolchains are built
    return None


def affected(checkout: Checkout, *, is_quick: bool = False) -> tuple[list[Path], list[str]]:
    """Return the test files and the nearest slow areas for the uncommitted change."""
    files, areas = set(), Counter()
    for changed in checkout.uncommitted():
        files |= checkout.closest_tests(changed)
        if not is_quick:
            files |= checkout.tests_for(changed)
        areas.update(checkout.areas_for(changed)[:AREAS_MAX])
    return sorted(files), [area for area, _ in areas.most_common(AREAS_MAX)]


def run_pytest(arguments: list[str], workers: int, *, is_portable: bool) -> int:
    if is_portable:  # without Linux-only calls, in every Python process that the tests start
        paths = [str(Path(__file__).parent / "support" / "portable"), os.environ.get("PYTHONPATH")]
        os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, paths))
    command = [sys.executable, "-m", "pytest", "-rfEs"]
    if workers > 1:
        # Groups begin in the order of conftest.py, not by how many tests they have.
        command += ["-n", str(workers), "--dist", "loadgroup", "--no-loadscope-reorder"]
    return subprocess.run([*command, *arguments], check=False).returncode


def without_values(arguments: list[str]) -> list[str]:
    return [one for before, one in pairwise(["", *arguments]) if before not in OPTIONS_WITH_VALUES]


def chosen_paths(arguments: list[str]) -> list[Path]:
    """Return the files and folders that the user chose. Their tests run in this order, in one process."""
    paths = (Path(argument.partition("::")[0]) for argument in without_values(arguments) if argument)
    return [path.resolve() for path in paths if os.path.exists(path)]


def paths_of_areas(arguments: list[str]) -> list[Path]:
    names = [name for option, name in pairwise(arguments) if option == "--area"]
    names += [one.removeprefix("--area=") for one in arguments if one.startswith("--area=")]
    return [path.resolve() for path, area in AREA_OF_PATH.items() if area in names]


def toolchains_for(chosen: list[Path]) -> list[Toolchain]:
    return [one for one in TOOLCHAINS if not chosen or one.is_used_by(chosen)]


def prepare(toolchains: list[Toolchain]) -> None:
    """Install and build the toolchains side by side, and say what is missing."""
    needs = {name for one in toolchains for name in one.needs}
    if needs:
        with toolchain.locked("apt"):  # a program that another run is installing exists before it works
            install(sorted(DEBIAN_PACKAGES[name] for name in needs if not _is_present(name)))
    with ThreadPoolExecutor(len(TOOLCHAINS)) as pool:
        list(pool.map(lambda one: _get_ready(one.name, one.prepare), toolchains))


def _is_present(name: str) -> bool:
    return toolchain.has_header(name) if name.endswith(".h") else shutil.which(name) is not None


def _get_ready(what: str, prepare_it: Callable[[], object]) -> None:
    began = time.monotonic()
    try:
        prepare_it()
    except toolchain.ToolchainMissingError as reason:
        fate = "will fail" if toolchain.required() else "will be skipped"
        print(f"tests: {reason}\ntests: so tests that need {what} {fate}", flush=True)
        return
    took_s = time.monotonic() - began
    if took_s > 1:
        print(f"tests: {what} took {took_s:.0f} s", flush=True)


def may_install() -> bool:
    """Whether this is root with apt-get. Only CI's disposable machines run the tests as root."""
    return os.geteuid() == 0 and shutil.which("apt-get") is not None


def install(packages: list[str]) -> None:
    """Install required Debian packages if allowed. A failure is only printed; the tests then report it."""
    if not packages or not toolchain.required() or not may_install():
        return
    print(f"tests: installing {' '.join(packages)}", flush=True)
    environment = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
    options = ["-q", "-y", "--no-install-recommends", "-oDPkg::Lock::Timeout=600"]  # CI has two runs at once
    for step in (["update", "-q"], ["install", *options, *packages]):
        done = subprocess.run(
            ["apt-get", *step], env=environment, capture_output=True, text=True, check=False
        )
        if done.returncode != 0:
            print(f"tests: apt-get {step[0]} failed:\n{done.stderr[-1000:]}", flush=True)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
