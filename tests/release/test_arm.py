"""The smoke suite on the ARM bundle and wheel, under qemu. That cannot show faults of memory ordering."""

import platform
import shlex

import pytest

from tests.support import release

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(3600),
    pytest.mark.xdist_group("release"),
    pytest.mark.skipif(platform.machine() != "x86_64", reason="emulates ARM on x86-64"),
]

SYSROOT = "/usr/aarch64-linux-gnu"
QEMU = ["/usr/bin/qemu-aarch64-static", "-L", SYSROOT]


@pytest.fixture(autouse=True)
def qemu():
    release.need_debian_packages(
        {QEMU[0]: "qemu-user-static", f"{SYSROOT}/lib/libstdc++.so.6": "libstdc++6-arm64-cross"}
    )


def emulate(program):
    """Replace a program with a script that runs it under qemu, so that it starts without binfmt_misc."""
    program.rename(f"{program}.arm")
    program.write_text(f'#!/bin/sh\nexec {shlex.join(QEMU)} -0 "$0" "$0.arm" "$@"\n')
    program.chmod(0o755)


def test_the_smoke_suite_passes_on_the_arm_bundle(dist):
    with release.public_folder() as folder:
        bundle = release.unpack(dist, "linux-aarch64", folder)
        emulate(bundle / "python/bin/barnabas-python")
        release.smoke(*release.UNPRIVILEGED, *QEMU, bundle / "bin/barnabas")


def test_the_smoke_suite_passes_on_the_arm_wheel_with_the_oldest_python(dist, tmp_path):
    prefix = release.conda_environment(tmp_path / "python", "linux-aarch64", "python=3.14")
    (wheel,) = dist.glob("*manylinux*aarch64.whl")
    release.install_wheels(
        "--python-version=3.14", "--python-platform=aarch64-manylinux_2_28",
        f"--target={prefix}/lib/python3.14/site-packages", f"{wheel}[web,registry,testing]",
    )  # fmt: skip
    emulate(python := prefix / "bin/python3.14")
    release.smoke("env", "-u", "PYTHONPATH", python, "-P", "-m", "barnabas")
