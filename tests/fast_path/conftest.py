"""Without the C extension there is no fast path to test."""

import pytest

from barnabas import native
from harness import toolchain


@pytest.fixture(autouse=True)
def extension():
    return native.extension or toolchain.unavailable(native.fallback_notice)
