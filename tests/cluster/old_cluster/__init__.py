"""The clients, the facts and the guide of tests/cluster/test_old_cluster.py."""
