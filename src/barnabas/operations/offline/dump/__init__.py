"""`barnabas dump-log`: prints and checks the files of a log directory.

It parses indexes and state files independently of the storage layer, which would not notice its own bugs when
reading back what it wrote. Only the reading of record batches is shared.

    findings.py          rows and problems, what every reader yields
    batches.py           .log and .checkpoint files: batches and records
    indexes.py           .index, .timeindex, .txnindex, also against their log
    state_files.py       .snapshot, checkpoints, properties, quorum-state
    decoded_records.py   metadata, group and transaction records as JSON
    directory.py         which reader a file gets
"""
