"""Apache Kafka's own assignors and topic hash, given the same inputs as ours."""
