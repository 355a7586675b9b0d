"""Keeps a cluster healthy: one verdict on it, and moves of replicas. Only Kafka's admin API is used."""
