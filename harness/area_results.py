"""The tracked record of each slow area's last run, and whether a pass still holds.

A pass is stale once a package near its area has changed. The record has a digest of each such package, so the
verdict needs no history, and is the same in a shallow clone and after a rebase.
"""

import hashlib
import json
import subprocess
from collections import defaultdict
from pathlib import Path

from harness.areas import AREAS, package_of, packages_near

RECORD = Path("tests/area_results.json")
_SOURCE = Path("src/barnabas")


def read_record(root: Path) -> dict[str, dict]:
    """Return each area's result. A missing record has none, and a corrupt one raises ValueError."""
    try:
        return json.loads((root / RECORD).read_bytes())
    except FileNotFoundError:
        return {}
    except ValueError as error:
        raise ValueError(f"{RECORD} is not JSON ({error}); restore it with git") from None


def note_result(root: Path, area: str, result: dict) -> None:
    """Store an area's result beside those that other runs have stored meanwhile, one on each line."""
    record = read_record(root) | {area: result}
    lines = [f"{json.dumps(name)}: {json.dumps(record[name])}" for name in AREAS if name in record]
    temporary = root / ".cache" / f"{area}.json"
    temporary.parent.mkdir(exist_ok=True)
    temporary.write_text("{\n" + ",\n".join(lines) + "\n}\n")
    temporary.replace(root / RECORD)


def package_digests(root: Path) -> dict[str, str]:
    """Return a digest of each package's files in the work tree, without those that git ignores."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", _SOURCE]
    digests = defaultdict(hashlib.sha256)
    for name in sorted(set(subprocess.check_output(command, cwd=root, text=True).split("\0"))):
        if (file := root / name).is_file():
            digest = digests[package_of(Path(name).relative_to(_SOURCE))]
            digest.update(name.encode() + hashlib.sha256(file.read_bytes()).digest())
    return {package: digest.hexdigest()[:12] for package, digest in digests.items()}


def digests_near(area: str, digests: dict[str, str]) -> dict[str, str]:
    return {package: digests.get(package, "") for package in packages_near(area)}


def describe(area: str, result: dict | None, digests: dict[str, str]) -> tuple[bool, str]:
    """Return whether an area's pass holds for packages with these digests, and its state in words."""
    if result is None:
        return False, "has no record"
    run = f"on {result['commit'][:8]} in {result['minutes']} min"
    if not result["passed"]:
        return False, f"FAILED {run}; repeat it with {command_to_repeat(area, result)}"
    near = digests_near(area, digests)
    if changed := [package for package in near if near[package] != result["packages"].get(package)]:
        return False, f"STALE: passed {run}, before changes in {', '.join(changed)}"
    return True, f"passed {run}"


def command_to_repeat(area: str, result: dict) -> str:
    return f"./dev test --area {area} --fresh-seeds {result['fresh_seeds']}"


def unproven_areas(root: Path) -> dict[str, str]:
    """Return the state of each area that has failed, is stale or has never run."""
    record, digests = read_record(root), package_digests(root)
    states = {area: describe(area, record.get(area), digests) for area in AREAS}
    return {area: state for area, (holds, state) in states.items() if not holds}
