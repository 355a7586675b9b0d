"""Startup does not import features that are not in use (ADR 0008)."""

import subprocess
import sys
import textwrap

import pytest

import barnabas

KEPT_OUT = (
    "asyncio", "click", "cramjam", "difflib", "importlib.metadata", "pathlib", "rich", "shutil", "tempfile",
    "barnabas.config.java_regex", "barnabas.replica.offset_requests", "barnabas.replica.replica_statistics",
)  # fmt: skip

START = """
    import sys

    import barnabas
    from barnabas.cli.main import main
    from barnabas.cli.serve import settings_of
    from barnabas.cli.serve_options import parse_serve_options
    from barnabas.base.entropy import SystemEntropy
    from barnabas.server.broker import Broker
    from barnabas.handlers.routes import ROUTES
    from barnabas.protocol import compiler, messages

    compiled = []
    at_run_time = compiler._compile
    compiler._compile = lambda lines, filename: compiled.append(filename) or at_run_time(lines, filename)
    options = parse_serve_options(["--listen", "127.0.0.1:0", "--data-dir", sys.argv[1]])
    broker = Broker(settings_of(options, None))
    broker.start()
    broker.stop()
    broker.run()
    broker = Broker(settings_of(options, None))
    broker.start()
    ROUTES[18].handle
    messages.ApiVersionsRequest.decode(b"\\x02a\\x02b\\x00", 4)
    messages.ApiVersionsResponse().encode(4)
    for version, body in (1, bytes(4)), (12, b"\\1\\1\\0\\0"), (13, b"\\1\\1\\0\\0"):
        messages.MetadataRequest.decode(body, version)
        messages.MetadataResponse().encode(version)
    print("\\n".join(sys.modules))
    print("\\n".join("compiled:" + filename.replace(" ", "_") for filename in compiled))
    broker.stop()
    broker.run()
    print("from:" + barnabas.__file__)
"""


def modules_of(code: str, *arguments: object) -> set[str]:
    """Run code in a fresh interpreter and return the words that it prints."""
    # -I and -S keep the environment and other installed packages from adding imports.
    paths = [path for path in sys.path if path]
    whole = f"import sys; sys.path = {paths!r}\n{textwrap.dedent(code)}"
    line = [sys.executable, "-I", "-S", "-c", whole, *map(str, arguments)]
    ran = subprocess.run(line, capture_output=True, text=True, check=True)
    assert ran.stderr == "", "a start has nothing to complain about"
    return set(ran.stdout.split())


@pytest.fixture(scope="module")
def imported(tmp_path_factory: pytest.TempPathFactory) -> set[str]:
    """Return the modules imported and codecs compiled by two broker startups on one new directory."""
    return modules_of(START, tmp_path_factory.mktemp("start") / "data")


@pytest.fixture(scope="module")
def unavoidable() -> set[str]:
    """Return the modules that `logging` imports. On Python 3.15, `pathlib` is among them."""
    return modules_of("import logging; print(*sys.modules)")


def test_the_subprocess_imports_the_package_under_test(imported: set[str]) -> None:
    assert f"from:{barnabas.__file__}" in imported


@pytest.mark.parametrize("name", KEPT_OUT)
def test_startup_does_not_import_a_module_that_it_does_not_need(
    imported: set[str], unavoidable: set[str], name: str
) -> None:
    assert name not in imported - unavoidable


def test_startup_and_the_api_versions_route_import_no_other_handler(imported: set[str]) -> None:
    files = {name for name in imported if name.startswith("barnabas.handlers.api.api_")}
    assert files == {"barnabas.handlers.api.api_18_api_versions"}


def test_startup_compiles_only_the_messages_that_it_uses(imported: set[str]) -> None:
    """Each costs about 2 ms."""
    compiled = {name.partition("_")[0] for name in imported if name.startswith("compiled:")}
    assert 0 < len(compiled) <= 16, compiled
