"""The fixture `stage`, with and without the fast path."""

import os

import pytest

from tests.server.slow_syncs.stage import Stage


@pytest.fixture(params=["fast_path", "python_path"])
def stage(request, tmp_path, monkeypatch):
    made = Stage(tmp_path)
    if request.param == "python_path":
        made.broker._dispatcher.fast_path = made.broker.services.extension = None
    for name in ("fsync", "fdatasync"):
        if hasattr(os, name):
            monkeypatch.setattr(os, name, made.disk.gated(getattr(os, name)))
    yield made
    made.close()
