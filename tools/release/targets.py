"""The platforms of a release, and what each tool calls them."""

import platform
import sys
from dataclasses import dataclass

from tools.release.workspace import ReleaseError

BUNDLE_SYSTEM_MIN = {"linux": (2, 28), "macos": (12, 0)}
"""The oldest glibc and macOS for a bundle. The binaries of cramjam and protobuf need these."""

WHEEL_SYSTEM_MIN = {"linux": (2, 17), "macos": (11, 0)}
"""The same for a wheel, as its tag says."""

MACH_CPUS = {"x86_64": 0x01000007, "aarch64": 0x0100000C}


@dataclass(frozen=True, slots=True)
class Target:
    """A platform that gets a wheel.

    Attributes:
        conda: the conda-forge platform that provides Python's headers, and a bundle's Python.
        uv: the platform of a bundle's dependencies; None if there is no bundle.
    """

    os: str
    arch: str
    wheel_tag: str
    zig: str
    conda: str
    uv: str | None = None

    @property
    def name(self) -> str:
        return f"{self.os}-{self.arch}"

    @property
    def launcher(self) -> str:
        """The path of the program in a bundle."""
        return "bin/barnabas.exe" if self.os == "windows" else "bin/barnabas"


TARGETS = (
    Target("linux", "x86_64", "manylinux2014_x86_64.manylinux_2_17_x86_64", "x86_64-linux-gnu.2.17",
           "linux-64", "x86_64-manylinux_2_28"),
    Target("linux", "aarch64", "manylinux2014_aarch64.manylinux_2_17_aarch64", "aarch64-linux-gnu.2.17",
           "linux-aarch64", "aarch64-manylinux_2_28"),
    Target("macos", "x86_64", "macosx_11_0_x86_64", "x86_64-macos.11.0", "osx-64", "x86_64-apple-darwin"),
    Target("macos", "aarch64", "macosx_11_0_arm64", "aarch64-macos.11.0",
           "osx-arm64", "aarch64-apple-darwin"),
    Target("musl", "x86_64", "musllinux_1_2_x86_64", "x86_64-linux-musl", "linux-64"),
    Target("musl", "aarch64", "musllinux_1_2_aarch64", "aarch64-linux-musl", "linux-aarch64"),
    Target("windows", "x86_64", "win_amd64", "x86_64-windows-gnu", "win-64", "x86_64-pc-windows-msvc"),
)  # fmt: skip


def this_platform() -> Target:
    """Return this machine's target. Its bundled Python has to run here, to compile bytecode."""
    system = {"darwin": "macos"}.get(sys.platform, sys.platform)
    name = f"{system}-{platform.machine().replace('arm64', 'aarch64')}"
    for target in TARGETS:
        if target.name == name and (system != "linux" or platform.libc_ver()[0] == "glibc"):
            return target
    raise ReleaseError("a release is built on Linux with glibc or on macOS, on x86-64 or 64-bit ARM")
