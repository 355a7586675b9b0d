"""A real Apache Kafka as the reference: its jars, its broker, its tools and its Java client."""
