"""Lists the partitions of a log directory without opening or changing anything."""

from collections.abc import Iterator

from barnabas.storage.loading.directory_loading import METADATA_PARTITION
from barnabas.storage.partition_directory import parse_name
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Disk


def partitions_in(disk: Disk, root: str) -> Iterator[TopicPartition]:
    """Yield the partitions of a log directory; none if it cannot be listed."""
    try:
        names = disk.list_dir(root)
    except OSError:
        return
    for name in names:
        key = parse_name(name)
        if key is not None and key != METADATA_PARTITION:
            yield key
