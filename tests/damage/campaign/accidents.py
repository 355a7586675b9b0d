"""Everyday accidents. Each changes a partition's directory, of a stopped broker or in a backup."""

import shutil

INDEXES = (".index", ".timeindex", ".txnindex")


def _segments(folder):
    return [path for path in sorted(folder.glob("*.log")) if path.stat().st_size]


def _with_its_files(segment):
    return sorted(segment.parent.glob(f"{segment.stem}.*"))


def _delete(paths):
    for path in paths:
        path.unlink()
    return f"deleted {[path.name.lstrip('0') for path in paths]}"


def delete_segment(folder, chance):
    segment = chance.choice(_segments(folder))
    return _delete(chance.choice([[segment], _with_its_files(segment)]))


def delete_first_segments(folder, chance):
    first = _segments(folder)[:-1][: chance.randint(1, 3)]
    return _delete(chance.choice([first, [path for one in first for path in _with_its_files(one)]]))


def delete_index(folder, chance):
    indexes = [path for path in sorted(folder.iterdir()) if path.suffix in INDEXES]
    return _delete(chance.sample(indexes, min(len(indexes), chance.randint(1, 2))))


def zero_block(folder, chance):
    """The segments are small, so the blocks are too."""
    segment, block_bytes = chance.choice(_segments(folder)), chance.choice([64, 128, 512])
    size = segment.stat().st_size
    position = chance.randrange(0, size, block_bytes)
    with segment.open("r+b") as file:
        file.seek(position)
        file.write(bytes(min(block_bytes, size - position)))
    return f"zeroed {block_bytes} bytes at {position} of {segment.name}"


def stop_copying(folder, chance):
    """Leave what a copy of the segments' files has written when it stops within one of them."""
    segment = chance.choice(_segments(folder))
    size = chance.randrange(segment.stat().st_size)
    with segment.open("r+b") as file:
        file.truncate(size)
    _delete([path for path in folder.glob("0*") if path.name > segment.name])
    return f"stopped a copy at byte {size} of {segment.name}"


def move_away(folder, elsewhere, chance):
    """Move closed segments, mostly the first ones, as an operator does who needs disk space."""
    closed = _segments(folder)[:-1]
    chosen = closed[chance.choice([0, 0, 0, len(closed) // 2]) :][: chance.randint(1, 3)]
    paths = [path for one in chosen for path in _with_its_files(one)] if chance.random() < 0.8 else chosen
    elsewhere.mkdir()
    for path in paths:
        path.rename(elsewhere / path.name)
    return f"moved away {[path.name.lstrip('0') for path in paths]}"


def move_back(folder, elsewhere):
    for path in sorted(elsewhere.iterdir()):
        path.replace(folder / path.name)
    elsewhere.rmdir()
    return "moved them back"


def remove_directory(folder):
    shutil.rmtree(folder)
    return "removed the directory"


def remove_files(folder, chance):
    """`rm orders-0/*` leaves the hidden files, and `find -delete` does not."""
    spares_hidden = chance.random() < 0.5
    for path in folder.iterdir():
        if not (spares_hidden and path.name.startswith(".")):
            path.unlink()
    return "removed the files, except the hidden ones" if spares_hidden else "removed all files"


def put_older_copy(folder, copy):
    if folder.exists():
        shutil.rmtree(folder)
    shutil.copytree(copy, folder)
    return "put the backup's directory in its place"


def has_segments(folder):
    return bool(_segments(folder))


OF_LOGS = (
    delete_segment,
    delete_segment,
    delete_first_segments,
    delete_index,
    zero_block,
    zero_block,
    stop_copying,
)
OF_BACKUPS = (delete_segment, zero_block, stop_copying)
