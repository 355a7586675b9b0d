"""Keeps new partitions in a broker's queue, as a slow disk does, until the test lets it go on."""

from barnabas.replica import hosted_partitions
from barnabas.replica.hosted_partitions import HostedPartitions


class StalledQueues:
    """Stalls the queue of every broker in this process. Requests can still open partitions ahead of it."""

    def __init__(self, monkeypatch):
        self._resumed = set()
        go_on = HostedPartitions._continue_opening
        monkeypatch.setattr(hosted_partitions, "FIRST_TURN_MS", 0)
        monkeypatch.setattr(
            HostedPartitions, "_continue_opening", lambda hosted: hosted in self._resumed and go_on(hosted)
        )

    def resume(self, stage, *node_ids):
        """Let these brokers of a simulated cluster work through their queues."""
        for node_id in node_ids:
            hosted = stage.services(node_id).replicas.partitions
            self._resumed.add(hosted)
            hosted._continue_opening()
