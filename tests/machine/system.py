"""Builds the guest's disks. Installing happens on the host, in a chroot, where it is far faster."""

import re
import shutil
import subprocess
from pathlib import Path

from harness import container_image, debian, toolchain

ROOT = toolchain.TESTS.parent
RELEASED = "36c4382e"
"""0.9.0, from which the guide's upgrade starts."""

PACKAGES = (
    "systemd systemd-sysv udev dbus kmod iproute2 procps qemu-guest-agent tiny-initramfs-core cpio "
    "e2fsprogs xfsprogs docker.io docker-compose iptables apparmor kcat python3-venv python3-dev"
)
"""The guide of RELEASED installs on Debian's Python."""

INSTALL = f"""
apt-get -qq update
{debian.INSTALL} {PACKAGES}
# Only unpacked: installing the kernel would ask for a boot loader's initramfs.
cd /tmp
apt-get -qq download $(apt-cache depends linux-image-cloud-amd64 | sed -n 's/.*Depends: //p')
dpkg-deb --extract linux-image-*.deb kernel
mv kernel/lib/modules /lib/
mv kernel/boot/vmlinuz-* /boot/vmlinuz
rm -r kernel linux-image-*.deb
depmod "$(ls /lib/modules)"
mktirfs -o /boot/initrd -m no -M no --include-modules=virtio_pci,virtio_blk,ext4 "$(ls /lib/modules)"
"""

FILES = {
    "/etc/fstab": "/dev/vdb /opt ext4 noatime 0 0\n",
    "/etc/hostname": "guest\n",
    "/etc/hosts": "127.0.0.1 localhost guest kafka.example.com\n",
    "/etc/systemd/network/80-qemu.network": "[Match]\nName=eth0\n[Network]\nAddress=10.0.2.15/24\n"
    "LinkLocalAddressing=no\nIPv6AcceptRA=no\n",
}
CONFIGURE = """
systemctl --quiet enable systemd-networkd systemd-networkd-wait-online
systemctl --quiet disable docker containerd  # docker.socket starts them on demand
systemctl --quiet mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer \\
  e2scrub_reap.service fstrim.timer getty.target apparmor.service
# Each generator costs half a second at every boot and `daemon-reload`, and only one has work here.
mkdir -p /etc/systemd/system-generators
for name in $(ls /lib/systemd/system-generators | grep -v fstab); do
  ln -s /dev/null /etc/systemd/system-generators/$name
done
"""

BUILDING_LINES = re.compile(r"(?m)^release=.*\n.* -m venv .*\n.*/pip\" install .*\n")
"""The lines of the guide that download and compile. The guest reaches no package index."""

WITH_REGISTRY = "/opt/barnabas/with-registry"
INSTALL_WITH_REGISTRY = f"""
cd /opt/clones/new
python{debian.PYTHON} -m venv {WITH_REGISTRY}
{WITH_REGISTRY}/bin/pip install --quiet --constraint constraints.txt '.[web,registry]'
"""


def make_disk(folder: Path, disk: Path, size: str) -> None:
    command = ["mkfs.ext4", "-q", "-E", "lazy_itable_init=0", "-d", folder, disk, size]
    subprocess.run(command, stdout=subprocess.DEVNULL, check=True)


def installed() -> Path:
    return debian.derived("guest", debian.full(), INSTALL)


def system() -> Path:
    """Return a cached folder with the guest's `vmlinuz`, `initrd` and `root.img`. It has no Barnabas."""

    def make(folder: Path) -> None:
        root = debian.derived("configured", installed(), CONFIGURE, FILES)
        folder.mkdir()
        for name in ("vmlinuz", "initrd"):
            shutil.copy(root / "boot" / name, folder)
        make_disk(root, folder / "root.img", "6G")
        shutil.rmtree(root)

    return debian.cached("system", f"{installed().name} {CONFIGURE} {FILES}", make)


def guide_blocks(page: str) -> dict[str, list[str]]:
    """Return the shell blocks of the single-node guide under each heading."""
    sections = re.split(r"(?m)^## (.*)\n", page)[1:]
    return {
        heading: re.findall(r"(?s)```sh\n(.*?)```", text)
        for heading, text in zip(sections[::2], sections[1::2], strict=True)
    }


def copy_checkout(clone: Path) -> None:
    names = ["pyproject.toml", "setup.py", "constraints.txt", "README.md", "LICENSE", "src", "deploy", "docs"]
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", *names]
    for name in subprocess.check_output(listing, cwd=ROOT, text=True).split("\0"):
        if (ROOT / name).is_file():
            (clone / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, clone / name)


def unpack_release(clone: Path) -> None:
    archive = subprocess.run(["git", "archive", RELEASED], cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        toolchain.unavailable(f"this checkout lacks the commit {RELEASED}")
    clone.mkdir(parents=True)
    subprocess.run(["tar", "--extract", "--directory", clone], input=archive.stdout, check=True)


def install_release(opt: Path, name: str) -> None:
    """Run the building lines in /opt/clones/NAME, and link /opt/clones/NAME/release to their result."""
    blocks = guide_blocks((opt / "clones" / name / "docs/guides/single-node.md").read_text())
    (lines,) = {BUILDING_LINES.search(blocks[heading][0])[0] for heading in ("Install", "Upgrade")}
    debian.run_inside(installed(), f'cd /opt/clones/{name}\n{lines}ln -s "$release" release', {opt: "/opt"})


def releases_disk(folder: Path) -> Path:
    """Return the guest's /opt, with the clones `new` and `old`, and an installation of each."""
    opt, disk = folder / "opt", folder / "opt.img"
    copy_checkout(opt / "clones/new")
    install_release(opt, "new")
    debian.run_inside(installed(), INSTALL_WITH_REGISTRY, {opt: "/opt"})

    def make_old(old: Path) -> None:
        unpack_release(old / "clones/old")
        install_release(old, "old")

    old = debian.cached("released", f"{installed().name} {RELEASED}", make_old)
    subprocess.run(["cp", "--archive", f"{old}/.", opt], check=True)
    make_disk(opt, disk, "1G")
    shutil.rmtree(opt)
    return disk


def image_archive(folder: Path) -> Path:
    """Return the image of the Containerfile, as a file for `docker load`."""
    buildah, archive = container_image.Buildah(folder / "buildah"), folder / "image.tar"
    buildah.build("EXTRAS=web")  # the other extras double the minutes that the guest needs to load it
    buildah.call("push", "--quiet", container_image.NAME, f"docker-archive:{archive}:barnabas:latest")
    shutil.rmtree(folder / "buildah")
    return archive
