"""Compares our output with files and responses recorded from Apache Kafka and earlier releases."""
