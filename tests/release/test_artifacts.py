"""What `./dev release` leaves in dist/, for all platforms, and the workflow that calls it."""

import gzip
import hashlib
import re
import subprocess
import sys
import tarfile
import zipfile
from pathlib import PurePosixPath
from platform import machine

import pytest

from harness import toolchain
from tests.support.release import ROOT, VERSION, build, smoke

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800), pytest.mark.xdist_group("release")]

PLATFORMS = ["linux-x86_64", "linux-aarch64", "macos-x86_64", "macos-aarch64", "windows-x86_64"]
WHEEL_TAGS = [
    "manylinux2014_x86_64.manylinux_2_17_x86_64", "manylinux2014_aarch64.manylinux_2_17_aarch64",
    "musllinux_1_2_x86_64", "musllinux_1_2_aarch64", "macosx_11_0_x86_64", "macosx_11_0_arm64", "win_amd64",
]  # fmt: skip


def test_every_file_has_its_checksum(dist):
    listed = dict(line.split("  ")[::-1] for line in (dist / "SHA256SUMS").read_text().splitlines())
    files = [
        path
        for path in dist.rglob("*")
        if path.is_file() and path.name not in ("SHA256SUMS", ".barnabas-release")
    ]
    assert listed == {
        str(one.relative_to(dist)): hashlib.sha256(one.read_bytes()).hexdigest() for one in files
    }


@pytest.mark.parametrize("tag", WHEEL_TAGS)
def test_each_wheel_has_the_extension_and_installs_on_its_platform(dist, tag, tmp_path):
    wheel = dist / f"barnabas-{VERSION}-cp314-abi3-{tag}.whl"
    names = [name for name in zipfile.ZipFile(wheel).namelist() if name.endswith((".so", ".pyd"))]
    assert names == [f"barnabas/native/_speedups.{'pyd' if tag == 'win_amd64' else 'abi3.so'}"]
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--no-compile", "--no-index"]
    subprocess.run([*pip, f"--platform={tag.split('.')[0]}", f"--target={tmp_path}", wheel], check=True)


def test_the_smoke_suite_passes_on_this_machines_wheel(dist, tmp_path):
    (wheel,) = dist.glob(f"*manylinux*{machine()}.whl")
    subprocess.run([sys.executable, "-m", "venv", tmp_path], check=True)
    pip = [tmp_path / "bin/pip", "install", "--quiet", "--constraint", ROOT / "constraints.txt"]
    subprocess.run([*pip, f"{wheel}[web,registry,testing]"], check=True)
    smoke("env", "-u", "PYTHONPATH", tmp_path / "bin/barnabas")


def test_the_source_archive_builds_the_extension(dist, tmp_path):
    pip = [sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "--no-cache-dir"]
    subprocess.run([*pip, dist / f"barnabas-{VERSION}.tar.gz"], cwd=tmp_path, check=True)
    assert "barnabas/native/_speedups.abi3.so" in zipfile.ZipFile(next(tmp_path.glob("*.whl"))).namelist()


@pytest.mark.parametrize("platform", PLATFORMS)
def test_each_bundle_is_a_plain_archive_with_bytecode_and_licences(dist, platform):
    top = f"barnabas-{VERSION}-{platform}"
    assert (dist / f"{top}.tar.gz").stat().st_size <= 50_000_000
    raw = gzip.decompress((dist / f"{top}.tar.gz").read_bytes())
    with tarfile.open(dist / f"{top}.tar.gz") as archive:
        entries = archive.getmembers()
    for entry in entries:
        assert entry.type in (tarfile.REGTYPE, tarfile.DIRTYPE)
        assert entry.offset_data - entry.offset == 512, "an extended header"
        assert raw[entry.offset + 257 : entry.offset + 265] == b"ustar\x0000"
        assert PurePosixPath(entry.name).parts[0] == top
    assert len({entry.name.lower() for entry in entries}) == len(entries), "macOS ignores case"
    files = {PurePosixPath(entry.name).relative_to(top): entry for entry in entries if entry.isfile()}
    listed = files[PurePosixPath("CONTENTS")]
    *lines, last = raw[listed.offset_data : listed.offset_data + listed.size].decode().splitlines()
    kinds = {0o755: "x", 0o644: "-"}
    expected = {f"{kinds[one.mode]} {one.size} {name}" for name, one in files.items() if one is not listed}
    assert (set(lines), last) == (expected, "end")
    is_windows = platform.startswith("windows")
    assert files[PurePosixPath("bin/barnabas.exe" if is_windows else "bin/barnabas")].mode == 0o755
    if is_windows:  # whose paths have at most 259 characters; the manual leaves 130 to the user
        assert max(len(f"/{name}") for name in files) <= 259 - 130
    for source in (name for name in files if name.suffix == ".py"):
        at = files[source.parent / "__pycache__" / f"{source.stem}.cpython-314.pyc"].offset_data
        assert raw[at + 4 : at + 8] == b"\1\0\0\0", f"the bytecode of {source} is checked against its source"

    inside = {name.relative_to("licenses") for name in files if name.parts[0] == "licenses"}
    beside = dist / "licenses" / platform
    assert inside == {path.relative_to(beside) for path in beside.rglob("*") if path.is_file()}
    licensed = {re.sub(r"\W", "_", name.parts[0]).lower() for name in inside}
    installed = {name.parent.name.split("-")[0].lower() for name in files if name.name == "METADATA"}
    assert {"python", "openssl", "cramjam"} <= licensed
    assert installed - licensed == {"barnabas"}
    assert PurePosixPath("LICENSE") in files


def test_this_platform_builds_one_wheel_and_one_bundle(tmp_path):
    build(tmp_path, "--this-platform")
    assert len(list(tmp_path.glob("*.whl"))) == len(list(tmp_path.glob(f"barnabas-{VERSION}-*.tar.gz"))) == 1


def test_shellcheck_accepts_the_upload_script():
    shellcheck = toolchain.conda_program("shellcheck", "shellcheck")
    subprocess.run([shellcheck, ROOT / "tools/release/publish.sh.in"], check=True)


def test_actionlint_accepts_the_workflows():
    workflows = sorted((ROOT / ".github/workflows").glob("*.yml"))
    assert workflows
    shellcheck = toolchain.conda_program("shellcheck", "shellcheck")
    actionlint = toolchain.conda_program("actionlint", "actionlint")
    subprocess.run([actionlint, f"-shellcheck={shellcheck}", *workflows], check=True)
