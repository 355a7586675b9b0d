"""The fast parser of serve's arguments must agree with click."""

import subprocess
import sys

import click
import pytest
from click.testing import CliRunner
from hypothesis import given
from hypothesis import strategies as st

from barnabas.cli import serve_command
from barnabas.cli.root import root
from barnabas.cli.serve import default_data_dir
from barnabas.cli.serve_options import ServeOptions, parse_serve_options

PIECES = st.sampled_from(
    [
        "--data-dir", "--listen", "--config", "--override", "--ephemeral", "--data-dir=/d", "--listen=h:1",
        "--override=a=b", "--override=", "--ephemeral=yes",
        "--help", "--bogus", "-x", "/tmp/d", "localhost:0", "a=b", "",
    ]
)  # fmt: skip


def by_click(arguments: list[str]) -> ServeOptions | None:
    """Return click's result, or None if it rejects the arguments or shows help."""
    taken: list[ServeOptions] = []
    command = click.Command(
        "serve",
        params=serve_command.command.params,
        callback=lambda **options: taken.append(_options(options)),
    )
    result = CliRunner().invoke(command, arguments)
    return taken[0] if taken and result.exit_code == 0 else None


def _options(given: dict[str, object]) -> ServeOptions:
    del given["check"], given["print_config"], given["output"], given["file"]
    if given["ephemeral"] and given["data_dir"] is not None:
        raise click.UsageError("exclusive")
    return ServeOptions(**given)  # type: ignore[arg-type]


@given(st.lists(PIECES, max_size=6))
def test_the_fast_parser_agrees_with_click(arguments: list[str]) -> None:
    options = parse_serve_options(arguments)
    if options is not None:
        assert by_click(arguments) == options


def test_options_take_a_space_or_an_equals_sign_and_overrides_accumulate() -> None:
    options = parse_serve_options(
        ["--data-dir", "/d", "--listen=:1", "--config", "c", "--override", "a=b", "--override=c=d=e"]
    )
    assert options == ServeOptions(data_dir="/d", listen=":1", config="c", overrides=("a=b", "c=d=e"))


@pytest.mark.parametrize(
    "arguments",
    [
        ["--help"],
        ["--data-dir"],
        ["--data-dir", "--listen"],
        ["extra"],
        ["--dat", "/d"],
        ["--ephemeral", "--data-dir", "d"],
    ],
)
def test_unusual_arguments_fall_back_to_click(arguments: list[str]) -> None:
    assert parse_serve_options(arguments) is None


def test_the_default_data_dir_is_under_xdg_data_home() -> None:
    assert default_data_dir({"XDG_DATA_HOME": "/home/x/share"}) == "/home/x/share/barnabas"


def test_a_relative_data_home_is_ignored(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", "/home/x")
    assert default_data_dir({"XDG_DATA_HOME": "share"}) == "/home/x/.local/share/barnabas"


@pytest.mark.extended
def test_serve_imports_neither_click_nor_rich() -> None:
    code = (
        "import sys; from barnabas.cli import main, serve, serve_options; import barnabas.server.broker; "
        "slow = ('click', 'rich', 'cramjam'); "
        "print([name for name in slow if name in sys.modules])"
    )
    found = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert found.stdout.strip() == "[]"


def test_a_second_properties_file_is_refused_because_the_first_may_protect() -> None:
    line = ["--config", "tls.properties", "--config", "/dev/null"]
    assert parse_serve_options(line) is None
    result = CliRunner().invoke(root, ["serve", *line, "--print-config"])
    assert result.exit_code == 2
    assert "only one properties file is read" in result.stderr


def test_one_file_may_be_named_twice_and_an_empty_directory_is_warned_about():
    line = ["--config", "/dev/null", "--config", "/dev/null", "--data-dir", ""]
    result = CliRunner().invoke(root, ["serve", *line, "--print-config"])
    assert result.exit_code == 0
    assert "--data-dir is empty" in result.stderr
