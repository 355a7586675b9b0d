"""Timers, delayed operations, time slicing and rate limits. Time is passed in, never read from the system."""
