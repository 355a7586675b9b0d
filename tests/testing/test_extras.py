"""The hint for a missing extra is a command that works where Barnabas is installed."""

import os
import re
import shlex
import subprocess
import sys
import tomllib
from importlib import metadata
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from barnabas.system import extras
from tests.support.user_commands import run

ROOT = Path(__file__).parents[2]
EXTRAS = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]


@pytest.mark.parametrize("extra", EXTRAS)
def test_the_hint_names_the_extra_and_its_packages(extra):
    name, command = extras.install_hint(extra).split(": ")
    packages = [Requirement(one) for one in shlex.split(command)[-len(EXTRAS[extra]) :]]
    assert (name, packages) == (f"the {extra} extra", [Requirement(one) for one in EXTRAS[extra]])


@pytest.mark.parametrize(
    ("file", "has_pip", "command"),
    [
        ("other", True, "'/my env/python' -m pip install"),
        ("other", False, "pip --python '/my env/python' install"),
        ("pyvenv.cfg", False, "uv pip install --python '/my env/python'"),
        ("pipx_metadata.json", True, "pipx inject barnabas"),
    ],
)
def test_the_hint_uses_the_environments_installer(tmp_path, monkeypatch, file, has_pip, command):
    (prefix := tmp_path / "barnabas").mkdir()
    (prefix / file).write_text("home = /usr/bin\nuv = 0.9\n")
    monkeypatch.setattr(sys, "prefix", str(prefix))
    monkeypatch.setattr(sys, "executable", "/my env/python")
    monkeypatch.setattr(extras, "find_spec", lambda _: has_pip)
    assert extras.install_hint("testing") == f"the testing extra: {command} 'trustme>=0.6'"


def test_the_hint_under_uvx_installs_nothing_into_its_cache(monkeypatch):
    monkeypatch.setattr(sys, "prefix", "/cache/uv/archive-v0/qNfZ30aq")
    assert (
        extras.install_hint("testing") == "the testing extra: add --with 'trustme>=0.6' after uvx or uv run"
    )


def test_the_hint_for_a_checkout_that_is_not_installed_names_its_path(monkeypatch):
    monkeypatch.setattr(metadata, "requires", lambda _: metadata.distribution("not installed"))
    assert shlex.split(extras.install_hint("web"))[-1] == f"{ROOT}[web]"


def test_no_source_file_hard_codes_pip_install():
    sources = (ROOT / "src/barnabas").rglob("*.py")
    assert [path.name for path in sources if "pip install" in path.read_text()] == []


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("install", ["pipx install", "uv tool install"])
def test_the_missing_extra_hint_installs_the_extra_under_pipx_and_uv_tool(tmp_path, install):
    subprocess.check_call([sys.executable, "-m", "venv", tmp_path / "installer"])
    subprocess.check_call([tmp_path / "installer/bin/pip", "install", "--quiet", install.split()[0]])
    variables = {name: str(tmp_path / "bin") for name in ("PIPX_BIN_DIR", "UV_TOOL_BIN_DIR", "PIPX_MAN_DIR")}
    variables |= {name: str(tmp_path / name) for name in ("PIPX_HOME", "UV_TOOL_DIR")}
    variables["PATH"] = f"{tmp_path}/bin:{tmp_path}/installer/bin:{os.environ['PATH']}"

    def shell(command):
        return run("sh", "-c", command, cwd=tmp_path, **variables)

    installed = shell(f"{install} --python {sys.executable} {ROOT}")
    assert installed.returncode == 0, installed.stdout
    for option in ("--security SSL", "--console", "--schema-registry"):
        hint = re.search(r"needs the \w+ extra: (.*)", shell(f"barnabas run {option} true").stdout)[1]
        done = shell(f"{hint} && barnabas run {option} true")
        assert done.returncode == 0, done.stdout


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_the_missing_extra_hint_works_under_uvx(tmp_path):
    subprocess.check_call([sys.executable, "-m", "venv", tmp_path / "installer"])
    subprocess.check_call([tmp_path / "installer/bin/pip", "install", "--quiet", "uv"])

    def uvx(options):
        command = (
            f"installer/bin/uvx {options} --python {sys.executable} --from {ROOT} barnabas run --console"
        )
        return run("sh", "-c", f"{command} true", cwd=tmp_path, UV_CACHE_DIR=str(tmp_path / "cache"))

    done = uvx(re.search(r"needs the web extra: add (.*) after uvx", uvx("").stdout)[1])
    assert done.returncode == 0, done.stdout
