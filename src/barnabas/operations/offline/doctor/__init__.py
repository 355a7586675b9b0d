"""`barnabas doctor`: finds and repairs corruption in data directories.

The checks never write. They compare the files with each other instead of loading partitions as a broker does.
A repair rebuilds derived files with the storage layer's own log recovery, which startup relies on anyway.

    examination.py    checks all of a broker's directories
    directory.py      one log directory and its checkpoints
    metadata_files.py metadata snapshots and quorum-state
    cluster.py        the topics and ids that the metadata expects
    identity.py       infers a lost meta.properties
    partition.py      one partition directory
    batches.py        scans a segment's batches, continuing after corruption
    indexes.py        compares index entries with the batches
    producers.py      transactions and producer snapshots
    lost_markers.py   what lost offsets mean for open transactions
    epochs.py         leader epochs in batches and in their checkpoint
    remote.py         tiered storage
    findings.py       findings: location, cause, and what a repair loses
    losses.py         every loss as a range of offsets, and the decision to give it up
    sources.py        asks the quarantine, the remote tier and a copy for lost batches
    planning.py       turns findings and that decision into changes to files
    repair.py         applies repairs in a crash-safe order
    restore.py        puts a copy of a partition in its place
    rewriting.py      rewrites a segment without its corrupt batches
    backup.py         backs up the files that a repair changes
"""
