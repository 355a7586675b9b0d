"""Every test here is slow, and runs in network namespaces that have no route out."""

import os
import shutil

import pytest

from harness import toolchain
from harness.namespaces import Namespaces


@pytest.fixture
def network():
    if os.geteuid() != 0 or not shutil.which("tc"):
        toolchain.unavailable("network namespaces need root and iproute2")
    with Namespaces(is_isolated=True) as namespaces:
        yield namespaces
