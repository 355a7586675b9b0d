"""Lets the syncs of one log's files take turns, because Linux reports a write error to only one of them."""

from threading import RLock

SyncTurn = RLock
