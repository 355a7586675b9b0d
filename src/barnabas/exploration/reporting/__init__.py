"""Presents the results of an exploration: the bugs with advice, a summary and an HTML page."""
