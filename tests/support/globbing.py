"""Listing files that a running broker may be deleting."""

import glob
from pathlib import Path


def files(directory, pattern):
    """Return the paths that match. `Path.glob` raises if a directory disappears during the search."""
    found = glob.iglob(pattern, root_dir=directory, recursive=True, include_hidden=True)
    return {Path(directory, name) for name in found}
