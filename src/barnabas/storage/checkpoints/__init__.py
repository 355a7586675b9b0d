"""The checkpoint files of a log directory."""
