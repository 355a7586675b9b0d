"""Finds out what a damaged log that does not open still holds, before it is replaced with a copy."""

from contextlib import closing, suppress
from typing import NamedTuple

from barnabas.base.errors import ApiError
from barnabas.storage.batch_scan import read_heads_in_order
from barnabas.storage.segment import LOG_SUFFIX, file_stem
from barnabas.storage.swap_files import is_offset
from barnabas.system.disk import Disk


class Remains(NamedTuple):
    """A log's size in bytes, and the end offset and leader epoch of its committed batches."""

    size: int
    committed_end: int = 0
    leader_epoch: int = -1


def remains_of(disk: Disk, path: str, high_watermark: int) -> Remains:
    """Read the batch headers of the last segment with committed records. Raises OSError."""
    stems = (name.removesuffix(LOG_SUFFIX) for name in disk.list_dir(path) if name.endswith(LOG_SUFFIX))
    files = {int(stem): file_stem(path, int(stem)) + LOG_SUFFIX for stem in stems if is_offset(stem)}
    size, epoch = sum(map(disk.size, files.values())), -1
    for base_offset in sorted((one for one in files if one < high_watermark), reverse=True):
        with closing(disk.open_readonly(files[base_offset])) as file:
            end, length = base_offset, file.size()
            with suppress(ApiError):
                for head in read_heads_in_order(file, length, base_offset):
                    if head.last_offset >= high_watermark or head.position + head.size > length:
                        break
                    end, epoch = head.last_offset + 1, max(epoch, head.leader_epoch)
        if end > base_offset:
            return Remains(size, end, epoch)
    return Remains(size)
