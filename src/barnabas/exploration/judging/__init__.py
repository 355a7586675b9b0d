"""Judges a test run from its recorded events, such as whether records were lost or repeated. Does no I/O."""
