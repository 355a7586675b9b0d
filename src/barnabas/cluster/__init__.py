"""A broker as a member of a KRaft cluster: membership, metadata, ISR changes and replica fetchers.

Connections, disks and timers are injected, so that whole clusters run in the simulator.
"""
