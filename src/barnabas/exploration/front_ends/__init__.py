"""Connects an exploration to pytest, `barnabas run`, and the libraries for other languages."""
