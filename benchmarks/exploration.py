"""Times the exploration of a project in one JVM, and with `barnabas run`, which starts Maven each time.

    python -m benchmarks.exploration FOLDER --kinds refuse_output -- -Dtest=CarefulTest

Build the project once before, so that neither downloads or compiles anything.
"""

import argparse
import re
import subprocess
import sys
import time


def explore(command: list[str], folder: str) -> tuple[float, list[str]]:
    """Return the seconds that an exploration takes, and the faults that it tried."""
    began_s = time.monotonic()
    done = subprocess.run(
        command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )
    seconds = time.monotonic() - began_s
    if not (summaries := re.findall(r"\d+ fault\(s\) injected.*", done.stdout)):
        sys.exit(f"{' '.join(command)} explored nothing:\n{done.stdout[-4000:]}")
    print(f"{seconds:7.1f} s  {' '.join(command)}", *summaries, sep="\n           ", flush=True)
    return seconds, sorted(re.findall(r"\[\d+/\d+\] (\S+):", done.stdout))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder")
    parser.add_argument("--kinds", default="default")
    parser.add_argument("--budget", default="50")
    parser.add_argument("maven", nargs="+", help="arguments of mvn that select one test")
    given = parser.parse_args()
    maven = ["mvn", "--batch-mode", "--offline", "test", *given.maven]
    options = [f"kinds={given.kinds}", f"budget={given.budget}"]
    properties = ["-Dbarnabas.explore", *(f"-Dbarnabas.explore.{one}" for one in options)]
    run = [sys.executable, "-m", "barnabas", "run", "--explore", *(f"--explore-{one}" for one in options)]
    inside_s, inside = explore([*maven, *properties], given.folder)
    outside_s, outside = explore([*run, "--", *maven], given.folder)
    if differing := set(inside) ^ set(outside):  # a plan depends on the timing of the first run
        print("tried only one way:", *sorted(differing))
    print(f"one JVM takes {inside_s / outside_s:.2f} of the time")


if __name__ == "__main__":
    main()
