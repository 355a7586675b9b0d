"""Repairs corrupt ranges of a log from its own checksums, its quarantine, a copy or another replica."""
