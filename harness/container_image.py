"""Builds the Containerfile without a container engine or a registry.

buildah runs in a chroot, and Debian with conda-forge's Python stands in for the two `python` base images.
"""

import subprocess
from pathlib import Path

from harness import debian, toolchain

NAME = "barnabas"


class Buildah:
    """buildah, with its own storage below a folder."""

    def __init__(self, storage: Path) -> None:
        options = ["--storage-driver=vfs", f"--root={storage}/root", f"--runroot={storage}/run"]
        self.command = ["env", "BUILDAH_ISOLATION=chroot", "buildah", *options]

    def call(self, *arguments: str | Path) -> str:
        """Run it in the checkout, and return its output."""
        command = [*self.command, *arguments]
        return subprocess.check_output(command, cwd=toolchain.TESTS.parent, text=True).strip()

    def build(self, *build_arguments: str) -> None:
        """Build the image `NAME`."""
        for tag, root in (("stand-in", debian.full()), ("stand-in-slim", debian.slim())):
            base = self.call("from", "scratch")
            self.call("copy", "--quiet", base, root, "/")
            self.call("config", f"--env=PATH={debian.PATH}", base)
            if Path(f"{root}{debian.TRUSTED}").exists():
                self.call("config", f"--env=PIP_CERT={debian.TRUSTED}", f"--env=CC={debian.COMPILER}", base)
            self.call("commit", "--quiet", "--rm", base, f"docker.io/library/python:{tag}")
        options = [f"--build-arg={one}" for one in ("PYTHON=stand-in", *build_arguments)]
        self.call(
            "build", "--pull-never", "--file=Containerfile", "--format=docker", f"--tag={NAME}", *options, "."
        )
