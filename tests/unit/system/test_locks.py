"""The directory lock, against the record lock that a JVM takes."""

import errno
import fcntl
import subprocess
import sys
import tempfile

import pytest

from barnabas.system import features
from barnabas.system.disk import OsDisk

TRY_LOCK = "import fcntl, sys; fcntl.lockf(open(sys.argv[1], 'a'), fcntl.LOCK_EX | fcntl.LOCK_NB)"


def is_locked(path):
    ran = subprocess.run([sys.executable, "-S", "-c", TRY_LOCK, path], capture_output=True, check=False)
    return b"BlockingIOError" in ran.stderr


@pytest.mark.parametrize("command", [features.F_OFD_SETLK, 0])
def test_locking_again_in_the_same_process_fails_and_keeps_the_first_lock(tmp_path, monkeypatch, command):
    monkeypatch.setattr(features, "F_OFD_SETLK", command)
    monkeypatch.setattr(fcntl, "flock", lambda *_: pytest.fail("two kinds of lock conflict on NFS and macOS"))
    path = f"{tmp_path}/.lock"
    for _ in range(2):
        lock = OsDisk().lock(path)
        assert OsDisk().lock(path) is None
        assert is_locked(path)
        lock.close()
        assert not is_locked(path)


def test_a_file_system_without_locks_falls_back_to_a_lock_in_the_temporary_directory(
    tmp_path, monkeypatch, caplog
):
    refusals = [errno.ENOLCK] * 6

    def lock(fd, flags, real=fcntl.lockf):
        if refusals:
            raise OSError(refusals.pop(), "injected")
        real(fd, flags)

    monkeypatch.setattr(features, "F_OFD_SETLK", 0)
    monkeypatch.setattr(fcntl, "lockf", lock)
    monkeypatch.setattr(fcntl, "flock", lock)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with pytest.raises(OSError, match="does not support locks"):
        OsDisk().lock(f"{tmp_path}/.lock")
    held = OsDisk().lock(f"{tmp_path}/.lock")
    assert is_locked(*tmp_path.glob("barnabas-*.lock"))
    assert "cannot be locked" in caplog.text
    held.close()
