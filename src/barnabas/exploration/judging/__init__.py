"""Builds the ledger of a run, and checks its properties. There is no I/O here."""
