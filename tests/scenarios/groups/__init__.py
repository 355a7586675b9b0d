"""Named group scenarios, played against Barnabas and against Apache Kafka 4.4."""
