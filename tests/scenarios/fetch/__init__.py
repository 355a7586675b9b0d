"""Fetch scenarios, run against Barnabas and Apache Kafka over the same logs."""
