"""Errors, limits, UUIDs, clock, entropy, duration histograms and regular expressions."""
