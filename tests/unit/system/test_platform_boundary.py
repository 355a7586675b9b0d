"""Only `system/` asks which platform this is, or makes a call that one of them lacks."""

import re
from pathlib import Path

import barnabas

PACKAGE = Path(barnabas.__file__).parent
PLATFORM_SPECIFIC = re.compile(
    r"sys\.platform|os\.name\b|IS_(LINUX|WINDOWS)|import (fcntl|msvcrt|ctypes|termios|pwd)|AF_UNIX|SO_REUSE"
    r"|signal\.(SIG(HUP|KILL|STOP|CONT|ALRM|CHLD)|setitimer|pthread)|start_new_session"
    r"|os\.(fork|kill|killpg|waitpid|setsid|uname|getu?e?uid|pread|pwrite|statvfs|sysconf|times|chown|fwalk"
    r"|set_blocking|register_at_fork|O_(CLOEXEC|NONBLOCK|DIRECTORY))\b"
)


def test_no_other_package_depends_on_the_platform():
    found = [
        f"{file.relative_to(PACKAGE)}: {match[0]}"
        for file in PACKAGE.rglob("*.py")
        if file.relative_to(PACKAGE).parts[0] != "system"
        for match in PLATFORM_SPECIFIC.finditer(file.read_text())
    ]
    assert found == []
