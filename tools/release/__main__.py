"""Build the source archive, the wheels, the bundles and the test libraries, with checksums and licences."""

import argparse
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path

from barnabas import __version__
from tools.release import bundles, conda, go, maven, npm, output, source, wheels
from tools.release.slow_areas import check_areas
from tools.release.targets import TARGETS, Target, this_platform
from tools.release.workspace import CACHE, ROOT, ReleaseError, empty_folder, locked


def build(targets: Sequence[Target], staged: Path) -> None:
    """Write every artifact for these targets into the empty folder `staged`."""
    sources = source.build()
    shutil.copy(sources.archive, staged)
    built: list[bundles.Bundle] = []
    for target in targets:
        wheel = wheels.build(target, sources)
        shutil.copy(wheel, staged)
        if target.uv:
            built.append(bundles.build(target, sources, wheel))
    shutil.copy(sources.tree / "LICENSE", staged)
    for bundle in built:
        shutil.copy(bundle.archive, staged)
        shutil.copytree(bundle.licenses, staged / "licenses" / bundle.target.name)
    for packages in (npm, maven, go):
        for name, content in packages.build(sources.version, built).items():
            (staged / name).parent.mkdir(parents=True, exist_ok=True)
            (staged / name).write_bytes(content)


def main() -> None:
    parser = argparse.ArgumentParser(prog="./dev release", description=__doc__)
    parser.add_argument("--this-platform", action="store_true", help="build only for this machine")
    parser.add_argument("--output", type=Path, default=ROOT / "dist", help="a folder in place of dist/")
    parser.add_argument(
        "--update-python", action="store_true", help="pin conda-forge's newest builds, and build nothing"
    )
    options = parser.parse_args()
    try:
        if options.update_python:
            conda.update_lock()
            return
        own = this_platform()
        check_areas(ROOT, __version__, is_complete=not options.this_platform)
        with locked():
            staged = empty_folder(CACHE / "staged")
            build([own] if options.this_platform else TARGETS, staged)
            for file in sorted(staged.glob("barnabas*")):
                print(f"{file.stat().st_size / 1e6:5.1f} MB  {options.output / file.name}")
            output.publish(staged, options.output)
    except (ReleaseError, OSError) as error:
        sys.exit(f"release: {error}")


if __name__ == "__main__":
    main()
