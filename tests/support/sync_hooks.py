"""Lets a test delay or fail the system calls that sync."""

import os

import pytest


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
    return hooks


def failing_once(path, number, wait=lambda: None):
    left = [os.stat(path)]

    def fail(status):
        if left and os.path.samestat(status, left[0]):
            left.clear()
            wait()
            raise OSError(number, os.strerror(number))

    return fail
