"""Stops a final release while an area of the slow tests has not passed on its source."""

import sys
from pathlib import Path

from harness.area_results import unproven_areas
from tools.release.workspace import ReleaseError


def check_areas(root: Path, version: str, *, is_complete: bool) -> None:
    """Name the slow areas without a current pass. Raise ReleaseError for a complete, final build."""
    try:
        unproven = unproven_areas(root)
    except ValueError as error:
        unproven = {"every area": str(error)}
    if not unproven:
        return
    print("release: these areas of the slow tests have not passed on this source:", file=sys.stderr)
    for area, state in unproven.items():
        print(f"  {area:12} {state}", file=sys.stderr)
    if is_complete and ".dev" not in version:
        raise ReleaseError(
            f"{version} is no development version, so every area must have passed. Give it a .dev suffix "
            "until `./dev areas` has passed, or build for your own use with --this-platform"
        )
