"""The log on disk, in Apache Kafka's format.

`log_manager.py` starts and stops the log directories, `log_registry.py` holds their logs, `log.py` is one log
and `segment.py` one of its segments. Subpackages:

    checkpoints       the checkpoint files of a log directory
    compaction        compacts one log, in a child process
    flush             syncs logs and tracks their recovery points
    indexes           the offset, time and transaction indexes
    loading           opens logs at startup and recovers them after a crash
    log_cleaner       schedules compaction
    log_moves         places new logs and moves logs between directories
    producer_state    sequence numbers and open transactions of producers
"""
