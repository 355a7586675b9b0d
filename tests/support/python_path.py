"""Lets a test start brokers in its own process that serve every request in Python."""

from types import SimpleNamespace


def without_fast_path(monkeypatch):
    """Hide the C extension from the brokers that start from now on.

    `native.extension` itself stays. Decoders and imports that first read it during the test would keep the
    patched value for all later tests of the process.
    """
    monkeypatch.setattr(
        "barnabas.server.broker.native", SimpleNamespace(extension=None, fallback_notice=None)
    )
