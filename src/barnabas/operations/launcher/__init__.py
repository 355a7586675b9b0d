"""Runs a cluster on this machine, for `barnabas cluster up`."""
