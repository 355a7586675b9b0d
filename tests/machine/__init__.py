"""Barnabas under systemd, under Docker and through power cuts, in a Debian guest that QEMU emulates."""
