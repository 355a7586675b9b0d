"""A program that follows the previous release's manual still works.

The manual and the examples come from that release's commit, and run against today's code.
"""

import re
import shutil
import sys
from importlib import import_module

import click
import pytest

from barnabas.cli.root import root
from barnabas.protocol import messages
from harness import toolchain
from harness.libraries import Clone, environment
from harness.releases import PREVIOUS_RELEASE, release_files
from tests.support.user_commands import run, run_pytest

MESSAGE_STUBS = "src/barnabas/protocol/messages.pyi"
OPTION = r"--?[A-Za-z][\w-]*"


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    folder = tmp_path_factory.mktemp("release")
    return release_files(PREVIOUS_RELEASE, folder, "README.md", "docs", "examples", MESSAGE_STUBS)


@pytest.fixture(scope="module")
def manual(release):
    """The text of all pages for users."""
    pages = [page for page in release.rglob("*.md") if not page.is_relative_to(release / "docs/internals")]
    return "\n".join(page.read_text() for page in pages)


def documented_imports(release, manual):
    """Return the (module, name) pairs of the public API's table, and of the manual's import statements."""
    api = (release / "docs/reference/python-api.md").read_text()
    rows = re.findall(r"(?m)^\| `(barnabas[\w.]*)` \| ((?:`\w+`(?:, )?)+)", api)
    statements = re.findall(r"(?m)^ *from (barnabas[\w.]*) import ([\w, ]+)", manual)
    return {(module, name) for module, names in rows + statements for name in re.findall(r"\w+", names)}


def option_lines(text):
    """Return the spellings of each option that a help text lists, such as `-b` and `--bootstrap-server`."""
    terms = re.findall(rf"(?m)^ {{0,2}}({OPTION}(?:(?:, | / ){OPTION})*)", text)
    return [re.findall(OPTION, term) for term in terms]


def documented_commands(release):
    """Return each command of the command-line reference with its options."""
    _, shared, *sections = re.split(r"(?m)^#{2,3} ", (release / "docs/reference/cli.md").read_text())
    spellings = {names[-1]: names for names in option_lines(shared)}
    commands, of_group = {}, {}
    for section in sections:
        command, after_help = section.partition("\n")[0], section.rpartition("```")[2]
        own = option_lines(section.partition("\nOptions:\n")[2])
        # After its help text, a section names the options that are described elsewhere.
        named = [spellings.get(name, [name]) for name in re.findall(f"`({OPTION})`", after_help)]
        if "Each of its commands" in after_help:
            of_group[command] = named
        else:
            own += named + of_group.get(command.rpartition(" ")[0], [])
        commands[command] = {name for names in own for name in names}
    return commands


def current_commands(command, path):
    """Yield a command and each of its subcommands with its options."""
    yield path, {name for option in command.params for name in (*option.opts, *option.secondary_opts)}
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from current_commands(command.get_command(context, name), f"{path} {name}")


def test_the_documented_imports_exist(release, manual):
    documented = documented_imports(release, manual)
    assert {("barnabas.testing", "Node"), ("barnabas.protocol", "messages")} <= documented
    assert sorted(pair for pair in documented if not hasattr(import_module(pair[0]), pair[1])) == []


def test_the_documented_message_classes_exist(release):
    documented = re.findall(r"(?m)^class (\w+(?:Request|Response))\(", (release / MESSAGE_STUBS).read_text())
    assert "FetchRequest" in documented
    assert [name for name in documented if not hasattr(messages, name)] == []


def test_the_documented_commands_and_their_options_exist(release):
    documented = documented_commands(release)
    assert {"-b", "--timeout", "-g", "--exit-at-end"} <= documented["barnabas consume"]
    assert {"-b", "--timeout", "--exclude-internal"} <= documented["barnabas topics list"]
    current = dict(current_commands(root, "barnabas"))
    assert sorted(documented.keys() - current.keys()) == []
    missing = [
        f"{command} {name}" for command in documented for name in documented[command] - current[command]
    ]
    assert sorted(missing) == []


def test_the_documented_options_of_pytest_exist(release, manual, tmp_path):
    pattern = r"--kafka-[\w-]*\w"
    documented = set(re.findall(pattern, manual)).difference(*documented_commands(release).values())
    assert "--kafka-explore" in documented
    listed = re.findall(rf"(?m)^  ({pattern})", run_pytest(tmp_path, "--help").stdout)
    assert sorted(documented.difference(listed)) == []


@pytest.mark.extended
@pytest.mark.timeout(400)
def test_the_python_examples_pass(release):
    done = run_pytest(release, "-p", "pytest_timeout", "examples")
    assert done.returncode == 0, done.stdout


@pytest.mark.slow
@pytest.mark.interop
def test_the_kafkajs_example_passes(release):
    script = toolchain.installed_node(toolchain.TESTS / "interop/node", "kafkajs")
    command = [sys.executable, "-m", "barnabas", "run", "--topic", "orders:1", "--", "node", "orders.test.js"]
    variables = {"NODE_PATH": str(script.parent / "node_modules"), "PATH": environment()["PATH"]}
    done = run(*command, cwd=release / "examples/kafkajs", **variables)
    assert done.returncode == 0, done.stdout


@pytest.mark.slow
@pytest.mark.interop
@pytest.mark.timeout(1800)
@pytest.mark.parametrize(
    ("example", "command", "success"),
    [
        ("java", "mvn -B test", "Tests run: 2, Failures: 0, Errors: 0, Skipped: 0"),
        ("spring-boot", "mvn -B test", "Tests run: 1, Failures: 0, Errors: 0, Skipped: 0"),
        ("quarkus", "mvn -B test", "Tests run: 1, Failures: 0, Errors: 0, Skipped: 0"),
        ("go", "go mod tidy; go test -count=1 -v ./...", "--- PASS"),  # with the changelog's upgrade step
        ("node", "npm install; npm test", " pass 2\n"),
    ],
    ids=["java", "spring-boot", "quarkus", "go", "node"],
)
def test_an_example_passes_with_the_current_library(release, tmp_path, example, command, success):
    program = command.split()[0]
    if shutil.which(program, path=environment()["PATH"]) is None:
        raise toolchain.ToolchainMissingError(f"there is no {program}")
    clone = Clone.at(tmp_path, examples=release / "examples")
    if program == "mvn":
        clone.shell("mvn -B install -DskipTests", "clients/java")
    assert success in clone.shell(command, f"examples/{example}")
