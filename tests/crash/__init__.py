"""Kills brokers at random moments, and checks what survives."""
