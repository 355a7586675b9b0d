"""Reads what a service leaves outside Kafka, for `proxy` and `observe`, and writes it to the history."""
