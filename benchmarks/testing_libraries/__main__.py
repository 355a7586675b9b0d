"""python -m benchmarks.testing_libraries [--rounds 40]

Each language has a program that, for each line of its input, starts and closes a broker and prints the
milliseconds that the start took. They take turns with `KafkaBroker().start()`, which the fixture calls.
"""

import argparse
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median

from barnabas.testing import KafkaBroker
from benchmarks.tables import decisive, number, paired_ratio, ratio_text, table, verdict
from harness.libraries import Clone, environment

TARGET = 2

COPY_JARS = (
    'mvn -B -q -f "$CLONE/clients/java" org.apache.maven.plugins:maven-dependency-plugin:3.8.1:'
    'copy-dependencies -DincludeScope=runtime -DoutputDirectory="$PWD"\n'
    'cp "$CLONE"/clients/java/target/*.jar .'
)
BUILDS = {
    "java": (COPY_JARS, ["java", "-cp", "*", "Start.java"]),
    "go": ("go build -o start .", ["./start"]),
    "node": ("true", ["node", "start.js"]),
}


def python_ms() -> float:
    began = time.perf_counter()
    with KafkaBroker():
        return (time.perf_counter() - began) * 1000


def program_ms(program: subprocess.Popen[bytes]) -> float:
    assert program.stdin
    assert program.stdout
    program.stdin.write(b"\n")
    return float(program.stdout.readline())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=40)
    rounds = parser.parse_args().rounds
    with ExitStack() as cleanup:
        clone = Clone.at(Path(cleanup.enter_context(tempfile.TemporaryDirectory())))
        folder = shutil.copytree(Path(__file__).parent, clone.path / "benchmark")
        (folder / "package.json").write_text("{}")
        (folder / "go.mod").write_text("module start\n\ngo 1.27\n")
        starts: dict[str, Callable[[], float]] = {"python": python_ms}
        for language, (build, command) in BUILDS.items():
            clone.install(language, folder)
            clone.shell(build, folder)
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
            program = subprocess.Popen(command, cwd=folder, env=environment(), **pipes)
            starts[language] = partial(program_ms, cleanup.enter_context(program))
        times = [{language: start() for language, start in starts.items()} for _ in range(rounds + 1)]
    later = {language: [one[language] for one in times[1:]] for language in starts}
    rows = [["Language", "First, ms", "Later, ms", "Ratio to Python", "Target"]]
    for language, ms in later.items():
        first_ms, ratio = times[0][language], paired_ratio(ms, later["python"])
        target = "" if language == "python" else verdict(decisive(ratio), TARGET)
        rows.append([language, number(first_ms), number(median(ms)), ratio_text(ratio), target])
    print(table(rows))


if __name__ == "__main__":
    main()
