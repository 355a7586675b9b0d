"""What clients see while a sync is slow or hangs, with `log.flush.interval.messages=1`."""
