"""Lets a test delay or fail the system calls that sync, also on the C extension's threads."""

import ctypes
import errno
import os
import traceback

import pytest

from barnabas.system import sync_threads


@ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_int, use_errno=True)
def _through_os(fd):
    try:
        os.fdatasync(fd)
    except OSError as error:
        ctypes.set_errno(error.errno)
        return -1
    except BaseException:
        traceback.print_exc()
        ctypes.set_errno(errno.EIO)
        return -1
    return 0


def send_native_syncs_through_os(monkeypatch):
    monkeypatch.setattr(sync_threads, "SYNC_ADDRESS", ctypes.cast(_through_os, ctypes.c_void_p).value)


@pytest.fixture
def before_sync(monkeypatch):
    """A list of functions that get the status of each file before it is synced, and may raise."""
    hooks = []
    for name in {"fsync", "fdatasync"}.intersection(dir(os)):

        def sync(fd, real=getattr(os, name)):  # noqa: B008
            for hook in hooks:
                hook(os.fstat(fd))
            real(fd)

        monkeypatch.setattr(os, name, sync)
    send_native_syncs_through_os(monkeypatch)
    return hooks


def failing_once(path, number, wait=lambda: None):
    left = [os.stat(path)]

    def fail(status):
        if left and os.path.samestat(status, left[0]):
            left.clear()
            wait()
            raise OSError(number, os.strerror(number))

    return fail
