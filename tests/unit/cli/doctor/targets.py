"""Partitions for `doctor` to examine without a whole log directory around them."""

from barnabas.operations.offline.doctor.partition import PartitionToExamine
from barnabas.storage.loading.verdict import Evidence


def target_at(path, *, clean=False, compacted=False, recovery_point=None, log_start_offset=0, **others):
    """Describe the partition t-0, with evidence that agrees with these facts."""
    evidence = Evidence(
        clean=clean, known_end=recovery_point, log_start=log_start_offset, compacted=compacted
    )
    return PartitionToExamine(
        path=path, topic="t", partition=0, evidence=evidence, clean=clean, compacted=compacted,
        recovery_point=recovery_point, log_start_offset=log_start_offset, **others,
    )  # fmt: skip
