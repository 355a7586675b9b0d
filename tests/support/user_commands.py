"""Runs commands and pytest as a user would, outside this test session."""

import os
import subprocess
import sys


def run(*command, cwd=None, **variables):
    env = {key: text for key, text in os.environ.items() if not key.startswith("PYTEST_")} | variables
    return subprocess.run(
        command, cwd=cwd, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )


def run_pytest(directory, *arguments):
    plugins = ["-p", "barnabas.testing.pytest_plugin", "-p", "no:cacheprovider"]
    return run(
        sys.executable,
        "-m",
        "pytest",
        *plugins,
        *arguments,
        cwd=directory,
        PYTEST_DISABLE_PLUGIN_AUTOLOAD="1",
    )
