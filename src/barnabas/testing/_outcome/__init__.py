"""Reads what a service left behind outside Kafka, as tables of rows."""
