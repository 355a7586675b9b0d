"""Chooses the faults of an exploration, and where each one hits, from a run without a fault."""
