"""Turns verdicts into findings with advice, a summary and an HTML page."""
