"""Types shared by all group types and by offset management."""
