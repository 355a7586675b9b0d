"""What an operator does in the guest, by the single-node guide."""

import re

from tests.machine.guest import Guest
from tests.machine.system import BUILDING_LINES, guide_blocks

DATA, BACKUPS = "/var/lib/barnabas", "/var/backups/barnabas"

SET_UP = ("Install", "Configure TLS and SCRAM", "Start", "Alerts", "Renew the certificate", "Back up")
"""The guide's headings before those of the upgrade and the restore."""

KILL_FOR_A_REFUSED_CALL = """
for unit in barnabas barnabas-backup; do
  mkdir -p /etc/systemd/system/$unit.service.d
  printf '[Service]\\nSystemCallErrorNumber=kill\\n' > /etc/systemd/system/$unit.service.d/test.conf
done
"""
"""Otherwise a fallback could hide that the sandbox refuses a system call."""


def mount_new_disk(guest: Guest, device: str, file_system: str, path: str) -> None:
    guest.run(
        f"mkfs.{file_system} -q {device}; mkdir -p {path}\n"
        f"echo '{device} {path} {file_system} defaults 0 2' >> /etc/fstab\n"
        f"mount {path}"
    )


def follow(guest: Guest, clone: str, heading: str, only: int | None = None, before: str = "") -> str:
    """Run the blocks under a heading of a clone's guide, each in a new shell. Return their output."""
    blocks = guide_blocks(guest.run(f"cat /opt/clones/{clone}/docs/guides/single-node.md"))[heading]
    assert blocks
    output = []
    for block in blocks if only is None else [blocks[only]]:
        script = BUILDING_LINES.sub("release=$(readlink release)\n", block)
        output.append(guest.run(f"cd /opt/clones/{clone}\n{before}\n{script}"))
    return "\n".join(output)


def journal(guest: Guest, options: str = "") -> str:
    """Return what the running broker has logged."""
    invocation = "$(systemctl show --value --property InvocationID barnabas)"
    return guest.run(
        f"journalctl --sync; journalctl --output cat {options} _SYSTEMD_INVOCATION_ID={invocation}"
    )


def warnings_in(log: str) -> list[str]:
    return re.findall(r"(?m)^.*(?:WARNING|ERROR|CRITICAL|Traceback).*$", log)
