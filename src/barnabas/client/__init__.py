"""A small blocking Kafka client for the command line.

It shares its codecs with the broker, so interoperability is tested with real clients (tests/interop).
"""
