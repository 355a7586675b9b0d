"""Schedules compaction. The work itself is in compaction/."""
