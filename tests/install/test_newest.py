"""The quick tests pass with the newest version of every dependency, and no call of ours draws a warning."""

import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
OUR_MODULES = r"barnabas\."


@pytest.mark.slow
@pytest.mark.timeout(1800)
def test_the_quick_tests_pass_with_the_newest_dependencies_and_warnings_as_errors(tmp_path, monkeypatch):
    monkeypatch.delenv("PYTHONPATH", raising=False)
    # Some tests need the package's sources, and an editable install rebuilds the extension beside them.
    built = shutil.ignore_patterns(
        ".venv*", ".*cache", "__pycache__", "*.so", "build", "dist", "node_modules"
    )
    checkout, venv = shutil.copytree(ROOT, tmp_path / "checkout", ignore=built), tmp_path / "venv"
    python = venv / "bin/python"
    subprocess.check_call([sys.executable, "-m", "venv", venv])
    extras = ",".join(PROJECT["project"]["optional-dependencies"].keys() - {"kerberos"})  # has no wheels
    packages = ["--editable", f".[{extras}]", *PROJECT["dependency-groups"]["test"]]
    subprocess.check_call([python, "-m", "pip", "install", "--quiet", *packages], cwd=checkout)
    # For brokers and commands. PYTHONWARNINGS cannot name all modules of a package.
    (site,) = venv.glob("lib/*/site-packages")
    (site / "strict.pth").write_text(
        f"import warnings; warnings.filterwarnings('error', module={OUR_MODULES!r})"
    )
    command = [python, "-m", "tests.run", "-o", f"filterwarnings=error:::{OUR_MODULES}", "--show-capture=no"]
    done = subprocess.run(command, cwd=checkout, capture_output=True, text=True, check=False)
    assert (done.returncode, " passed" in done.stdout) == (0, True), done.stdout[-20_000:] + done.stderr
