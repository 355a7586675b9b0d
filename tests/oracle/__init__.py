"""Compares our message definitions and responses with Apache Kafka's."""
