"""The same core API requests sent to Barnabas and to Apache Kafka, and their responses compared."""
