"""Without the C extension these tests are skipped, or fail with BARNABAS_INTEROP=required."""

import pytest

from barnabas import native
from harness import toolchain


@pytest.fixture(autouse=True)
def extension():
    return native.extension or toolchain.unavailable(native.fallback_notice)
