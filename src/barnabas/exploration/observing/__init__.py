"""The evidence of a run: the history of its brokers, and the tables and HTTP requests of its service."""
