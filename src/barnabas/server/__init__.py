"""Builds brokers and controllers from their settings, and wires their components."""
