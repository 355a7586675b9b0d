"""Runs commands and pytest as a user would, outside this test session."""

import os
import subprocess
import sys
import tempfile


def run(*command, cwd=None, **variables):
    env = {key: text for key, text in os.environ.items() if not key.startswith("PYTEST_")} | variables
    return subprocess.run(
        command, cwd=cwd, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )


def run_pytest(directory, *arguments, **variables):
    plugins = ["-p", "barnabas.testing.pytest_plugin", "-p", "no:cacheprovider"]
    # In the shared temporary folder, pytest would delete earlier runs' files, which can take minutes.
    with tempfile.TemporaryDirectory() as temporary:
        command = [sys.executable, "-m", "pytest", *plugins, f"--basetemp={temporary}", *arguments]
        return run(*command, cwd=directory, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1", **variables)
