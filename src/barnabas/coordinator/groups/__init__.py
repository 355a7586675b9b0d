"""The group coordinator and its shards, for all group types."""
