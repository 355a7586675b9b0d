"""Lets a test that patches `os.fdatasync` delay or fail the syncs of the C extension's threads too."""

import ctypes
import errno
import os
import traceback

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
