"""Hosted partitions, their leadership and replicas, and the requests that wait for replication."""
