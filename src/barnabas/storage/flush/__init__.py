"""Syncs logs and tracks their recovery points."""
