"""What a run leaves to judge: the history of its brokers, and the tables and requests of its service."""
