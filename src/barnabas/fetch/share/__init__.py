"""ShareFetch and ShareAcknowledge on a partition's leader (KIP-932).

`service` holds the sessions, `delivery` reads and waits, `partition` loads and stores one group's state of
one partition, and `in_flight` is that state. `dead_letters` reports the records that failed.
"""
