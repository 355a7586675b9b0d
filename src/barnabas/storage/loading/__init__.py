"""Opens logs at startup, and recovers them after a crash."""
