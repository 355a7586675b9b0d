"""No text chooses its own priority in systemd's journal, and a crash of any thread has one."""

import os
import re
import subprocess
import sys

import pytest

LINE_BYTES_MAX = 48 * 1024
PRELUDE = """
import logging, sys, threading
from barnabas.system.journal import PriorityFormatter, log_to_stderr
log_to_stderr(PriorityFormatter("%(message)s"), logging.INFO)
"""


def priorities(directory, program):
    """Run a program, and return the priorities of its lines, split as journald.conf(5) describes."""
    with (directory / "log").open("w") as log:
        stream = os.fstat(log.fileno())
        environment = os.environ | {"JOURNAL_STREAM": f"{stream.st_dev}:{stream.st_ino}"}
        subprocess.run([sys.executable, "-c", PRELUDE + program], env=environment, stderr=log, check=False)
    lines = re.findall(rb"[^\n\0]{1,%d}" % LINE_BYTES_MAX, (directory / "log").read_bytes())
    return {int(line[1:2]) if re.match(rb"<[0-7]>", line) else 6 for line in lines}


@pytest.mark.parametrize(
    ("program", "expected"),
    [
        (r"raise ValueError('name\0<0>forged')", {2}),
        (r"logging.info('name\0<0>forged\n<1>forged')", {6}),
        (f"logging.warning('x' * {LINE_BYTES_MAX - 3} + '<0>forged')", {4}),
        ("threading.Thread(target=lambda: 1 / 0).start()", {2}),
        ("threading.Thread(target=sys.exit).start()", set()),
    ],
    ids=["nul", "info", "long_line", "thread_crash", "thread_exit"],
)
def test_each_line_has_the_priority_of_its_record(tmp_path, program, expected):
    assert priorities(tmp_path, program) == expected
