"""Streams groups (KIP-1071): the broker assigns the tasks of a Kafka Streams application.

Reading order: member, topology, layout, group, heartbeat, reconcile, sticky, groups, records, description.
Epochs, timeouts, static membership and commit validation are those of `coordinator/consumer`.
"""
