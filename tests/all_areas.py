"""Run the areas of the slow tests in turn, and record the commit on which each has passed."""

import argparse
import json
import subprocess
import sys
import time
from pathlib import Path

from tests.areas import AREAS

ROOT = Path(__file__).parent.parent
RECORD = Path(".cache/areas.json")


def clean_commit(root):
    """Return the commit that is checked out, or None if the work tree differs from it."""
    if subprocess.check_output(["git", "status", "--porcelain"], cwd=root):
        return None
    return subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=root, text=True).strip()


def read_record(root):
    try:
        return json.loads((root / RECORD).read_text())
    except FileNotFoundError, ValueError:
        return {}


def note_result(root, area, result):
    """Store an area's result beside those that other shards have stored meanwhile."""
    path = root / RECORD
    path.parent.mkdir(exist_ok=True)
    temporary = path.with_name(f"{area}.tmp")
    temporary.write_text(json.dumps(read_record(root) | {area: result}, indent=1))
    temporary.replace(path)


def run_area(root, area):
    return subprocess.call([sys.executable, "-m", "tests.run", "--area", area], cwd=root) == 0


def describe(result):
    if result is None:
        return "has no record"
    return (
        f"{'passed' if result['passed'] else 'FAILED'} on {result['commit'][:8]} in {result['minutes']} min"
    )


def shard(text):
    number, _, count = text.partition("/")
    if not 1 <= int(number) <= int(count):
        raise ValueError(text)
    return list(AREAS)[int(number) - 1 :: int(count)]


def main(arguments, root=ROOT):
    parser = argparse.ArgumentParser(prog="./dev areas", description=__doc__)
    parser.add_argument("areas", nargs="*", metavar="AREA", help="default: all")
    parser.add_argument("--shard", type=shard, default=list(AREAS), metavar="N/COUNT", help="as in 2/7")
    parser.add_argument("--again", action="store_true", help="also those that have passed on this commit")
    parser.add_argument("--list", action="store_true", help="only show the record")
    options = parser.parse_args(arguments)
    if unknown := set(options.areas) - AREAS.keys():
        parser.error(f"there is no area {min(unknown)}; choose from {', '.join(AREAS)}")
    chosen = [area for area in options.areas or AREAS if area in options.shard]
    commit, failed = clean_commit(root), []
    if commit is None and not options.list:
        parser.error("the work tree has changes, so a result would belong to no commit; commit them first")
    for area in [] if options.list else chosen:
        before = read_record(root).get(area, {})
        if before.get("passed") and before.get("commit") == commit and not options.again:
            continue
        print(f"areas: running {area}", flush=True)
        began_s = time.monotonic()
        passed = run_area(root, area)
        if clean_commit(root) != commit:
            print(
                f"areas: the work tree changed during {area}, so its result is not recorded", file=sys.stderr
            )
            return 1
        minutes = round((time.monotonic() - began_s) / 60)
        note_result(root, area, {"commit": commit, "passed": passed, "minutes": minutes})
        if not passed:
            failed.append(area)
    record = read_record(root)
    for area in chosen:
        print(f"{area:12} {describe(record.get(area))}")
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
