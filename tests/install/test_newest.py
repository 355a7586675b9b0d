"""The quick tests pass with the newest version of every dependency, and no call of ours draws a warning."""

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
def test_the_quick_tests_pass_with_the_newest_dependencies_and_warnings_as_errors(
    wheel, tmp_path, monkeypatch
):
    monkeypatch.delenv("PYTHONPATH", raising=False)
    extras = sorted(
        PROJECT["project"]["optional-dependencies"].keys() - {"kerberos"}
    )  # no quick test uses it
    python = tmp_path / "bin/python"
    subprocess.check_call([sys.executable, "-m", "venv", tmp_path])
    packages = [f"{wheel}[{','.join(extras)}]", *PROJECT["dependency-groups"]["test"]]
    subprocess.check_call([python, "-m", "pip", "install", "--quiet", *packages])
    # For brokers and commands. PYTHONWARNINGS cannot name all modules of a package.
    (site,) = tmp_path.glob("lib/*/site-packages")
    (site / "strict.pth").write_text(
        f"import warnings; warnings.filterwarnings('error', module={OUR_MODULES!r})"
    )
    options = ["-o", f"filterwarnings=error:::{OUR_MODULES}", "-p", "no:cacheprovider", "--show-capture=no"]
    done = subprocess.run(
        [python, "-m", "tests.run", *options], cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert (done.returncode, " passed" in done.stdout) == (0, True), done.stdout[-20_000:] + done.stderr
