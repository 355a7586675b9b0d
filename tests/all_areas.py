"""Run the areas of the slow tests in turn, with fresh seeds beside the fixed ones, and record each result."""

import argparse
import os
import secrets
import subprocess
import sys
import time
from pathlib import Path

from harness.area_results import RECORD, describe, digests_near, note_result, package_digests, read_record
from harness.areas import AREAS

ROOT = Path(__file__).parent.parent
FRESH_SEEDS = range(10**6, 10**9)
"""Beyond every fixed seed."""


def clean_commit(root):
    """Return the commit that is checked out, or None if more than the record differs from it."""
    if subprocess.check_output(["git", "status", "--porcelain", "--", ".", f":!{RECORD}"], cwd=root):
        return None
    return subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=root, text=True).strip()


def run_area(root, area, fresh_seeds):
    command = [sys.executable, "-m", "tests.run", "--area", area, "--fresh-seeds", str(fresh_seeds)]
    environment = os.environ | {"BARNABAS_INTEROP": "required"}  # a skipped test proves nothing
    return subprocess.call(command, cwd=root, env=environment) == 0


def choose_fresh_seeds(before):
    """Return the first fresh seed. A failed area keeps its seeds, or new ones would hide the failure."""
    return before["fresh_seeds"] if before and not before["passed"] else secrets.choice(FRESH_SEEDS)


def shard(text):
    number, _, count = text.partition("/")
    if not 1 <= int(number) <= int(count):
        raise ValueError(text)
    return list(AREAS)[int(number) - 1 :: int(count)]


def main(arguments, root=ROOT):
    parser = argparse.ArgumentParser(prog="./dev areas", description=__doc__)
    parser.add_argument("areas", nargs="*", metavar="AREA", help="default: all")
    parser.add_argument("--shard", type=shard, default=list(AREAS), metavar="N/COUNT", help="as in 2/7")
    parser.add_argument("--again", action="store_true", help="also those whose pass is not stale")
    parser.add_argument("--list", action="store_true", help="only show the record")
    options = parser.parse_args(arguments)
    if unknown := set(options.areas) - AREAS.keys():
        parser.error(f"there is no area {min(unknown)}; choose from {', '.join(AREAS)}")
    chosen = [area for area in options.areas or AREAS if area in options.shard]
    commit, digests, failed = clean_commit(root), package_digests(root), []
    if commit is None and not options.list:
        parser.error("the work tree has changes, so a result would belong to no commit; commit them first")
    for area in [] if options.list else chosen:
        before = read_record(root).get(area)
        holds, _ = describe(area, before, digests)
        if holds and not options.again:
            continue
        fresh_seeds = choose_fresh_seeds(before)
        print(f"areas: running {area} with --fresh-seeds {fresh_seeds}", flush=True)
        began_s = time.monotonic()
        passed = run_area(root, area, fresh_seeds)
        if clean_commit(root) != commit:
            print(
                f"areas: the work tree changed during {area}, so its result is not recorded", file=sys.stderr
            )
            return 1
        minutes = round((time.monotonic() - began_s) / 60)
        result = {"commit": commit, "passed": passed, "minutes": minutes, "fresh_seeds": fresh_seeds}
        note_result(root, area, result | {"packages": digests_near(area, digests)})
        if not passed:
            failed.append(area)
    record = read_record(root)
    for area in chosen:
        print(f"{area:12} {describe(area, record.get(area), digests)[1]}")
    return int(bool(failed))


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except ValueError as error:
        sys.exit(f"areas: {error}")
