"""Seeded simulations of a group's members and its coordinator under failures."""
