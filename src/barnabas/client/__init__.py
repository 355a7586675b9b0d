"""A small blocking Kafka client for the command line, console, schema registry and testing kit.

It shares its codecs with the broker, so interoperability is tested with real clients (tests/interop).
"""
