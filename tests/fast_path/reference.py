"""Runs the Python side of a comparison in a process that has not loaded the C extension.

Turning the fast path off is not enough, because the Python path also decodes, validates and encodes in C.
"""

import multiprocessing
import os
from concurrent.futures import ProcessPoolExecutor
from functools import cache
from unittest import mock

from barnabas import native


def is_pure():
    return native.extension is None


@cache
def worker():
    pool = ProcessPoolExecutor(1, mp_context=multiprocessing.get_context("spawn"))
    with mock.patch.dict(os.environ, BARNABAS_PURE="1"):
        assert pool.submit(is_pure).result(), "the reference has loaded the C extension"
    return pool


def without_extension(function, *arguments, **keywords):
    """Begin the call of a module's function, and return its Future. The caller's patches do not apply."""
    return worker().submit(function, *arguments, **keywords)
