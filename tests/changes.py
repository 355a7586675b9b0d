"""Chooses the tests for `./dev test --changed`, from the mirrored layout and the imports.

Nearly every test reaches nearly every module through the broker, so following all imports would choose all
tests. A source file therefore gets its package's own tests, and the differential test if the C extension
repeats its work. Its related tests, for a longer run, are also its nearest importers among the tests, and
the tests that notice its mutations. Shared test code gets every test that reaches it, and any other file the
tests that name it.
"""

import re
import subprocess
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path

from harness.areas import AREAS_OF_PACKAGE, area_of, package_of
from harness.rules import Rule
from tests.checks.outlines import outline

_HAS_SLOW_TESTS = re.compile(r"\b(slow|exhaustive|efforts?|SIZES)\b")
_SETTINGS = ("pyproject.toml", "constraints.txt", "setup.py")
_REPEATED_IN_C = ("config", "coordinator", "fetch", "handlers", "native", "protocol", "replica", "storage")
_BOUNDARY_TESTS = ("test_boundary.py", "test_broker_settings.py", "test_catalogue.py", "test_differential.py")
_TESTS_OF_PACKAGE = {
    "admin_socket": ("server/test_explain.py", "unit/*/test_explain*.py", "unit/handlers/test_local_*.py"),
    "config": ("unit/server/test_groups.py",),
    "container": ("server/test_image_programs.py",),
    "launcher": ("cluster/test_cluster_up.py",),
    "native": ("fast_path/*.py",),
    "quotas": ("security/test_quotas.py",),
    "security": ("kerberos/*.py",),
    "system": ("testing/test_extras.py",),
    "upkeep": ("cluster/test_upkeep*.py", "unit/test_cluster_plans.py"),
}
"""A package's tests outside the folders of its name in tests/ and tests/unit/."""


class NoCheckoutError(Exception):
    """Git is missing, or cannot compare the folder with a commit."""


def _imports(path: Path, dotted: str) -> bool:
    try:
        return any(f"{one}.".startswith(f"{dotted}.") for one in outline(path).imports)
    except SyntaxError, ValueError:
        return True  # so that pytest reports the error


class Checkout:
    def __init__(self, root: Path, rules: Sequence[Rule] = ()) -> None:
        self._rules = rules
        self._root, self._tests, self._package = root, root / "tests", root / "src" / "barnabas"
        files = self._git("ls-files", "--cached", "--others", "--exclude-standard", "*.py")
        self._texts = {path: path.read_text(errors="replace") for path in files if path.exists()}

    def _git(self, command: str, *arguments: str) -> list[Path]:
        try:
            names = subprocess.check_output(["git", command, "-z", *arguments], cwd=self._root, text=True)
        except (OSError, subprocess.CalledProcessError) as error:
            raise NoCheckoutError("--changed needs git and a clone with a commit") from error
        return [self._root / name for name in names.split("\0") if name]

    def uncommitted(self) -> list[Path]:
        """Return the changed, new and deleted files, staged or not."""
        new = self._git("ls-files", "--others", "--exclude-standard")
        return self._git("diff", "--name-only", "--no-renames", "HEAD", "--") + new

    def closest_tests(self, changed: Path) -> set[Path]:
        """Return the few tests that are worth running after each edit."""
        if not changed.is_relative_to(self._package):
            return self.tests_for(changed)
        found = self._mirrored(changed)
        units = [path.relative_to(self._tests) for path in found if path.is_relative_to(self._tests / "unit")]
        if not any(self._package_of(changed) in path.parts for path in units):
            found |= self._nearest_tests(changed)
        if self._package_of(changed) in _REPEATED_IN_C:
            found |= self._only_tests(self._tests / "fast_path" / name for name in _BOUNDARY_TESTS)
        return found

    def areas_for(self, changed: Path) -> list[str]:
        """Return the areas of slow tests that are nearest to a file, the nearest first."""
        if changed.is_relative_to(self._package):
            return AREAS_OF_PACKAGE.get(self._package_of(changed), "").split()
        slow = (path for path in sorted(self.tests_for(changed)) if _HAS_SLOW_TESTS.search(self._texts[path]))
        return [area for area, _ in Counter(map(area_of, slow)).most_common() if area]

    def _package_of(self, source: Path) -> str:
        return package_of(source.relative_to(self._package))

    def tests_for(self, changed: Path) -> set[Path]:
        """Return all related tests."""
        if changed.name == "conftest.py":
            return self._tests_below(changed.parent)
        if changed.parent == self._root and changed.name in _SETTINGS:
            return self._tests_below(self._tests)
        if changed.is_relative_to(self._package):
            return self._mirrored(changed) | self._nearest_tests(changed) | self._tests_of_rules(changed)
        found = self._tests_reaching({changed} | self._naming(changed))
        for folder in changed.parents:  # such as recordings, which a test finds by a pattern
            if not found and self._tests in folder.parents and not changed.match("test_*.py"):
                found = self._tests_below(folder)
        return found

    def _only_tests(self, paths: Iterable[Path]) -> set[Path]:
        return {
            path
            for path in paths
            if path in self._texts
            and path.name.startswith("test_")
            and path.is_relative_to(self._tests)
            and path.parent != self._tests / "checks"
        }

    def _tests_below(self, folder: Path) -> set[Path]:
        return {path for path in self._only_tests(self._texts) if path.is_relative_to(folder)}

    def _mirrored(self, source: Path) -> set[Path]:
        """Return the tests in the nearest mirrored folder of tests/unit, and in its packages' suites."""
        parts = source.parent.relative_to(self._package).parts
        folders = [self._tests.joinpath("unit", *parts[:length]) for length in range(len(parts), 0, -1)]
        chosen = [folder for folder in folders if folder.is_dir()][:1] + [self._tests / one for one in parts]
        patterns = _TESTS_OF_PACKAGE.get(self._package_of(source), ())
        tests = self._only_tests(self._texts)
        return {path for path in tests if path.parent in chosen or any(map(path.match, patterns))}

    def _tests_of_rules(self, source: Path) -> set[Path]:
        found = set()
        for rule in self._rules:
            if any(self._root / mutation.file == source for mutation in rule.breaks):
                found.update(self._root / test.partition("::")[0] for test in rule.tests)
        return self._only_tests(found)

    def _nearest_tests(self, source: Path) -> set[Path]:
        """Follow the importers of a source file until some of them are tests."""
        level = {source}
        if source.suffix != ".py":
            modules = (folder / "__init__.py" for folder in source.parents)
            level = {next(module for module in modules if module.exists())}
        seen = set(level)
        while level and not self._only_tests(level):
            level = {importer for path in level for importer in self._importers(path)} - seen
            seen |= level
        suites = {path.parent for path in seen if path.name == "conftest.py"} - {self._tests}
        return self._only_tests(level).union(*map(self._tests_below, suites))

    def _tests_reaching(self, paths: set[Path]) -> set[Path]:
        seen, pending = set(paths), list(paths)
        while pending:
            path = pending.pop()
            users = self._importers(path)
            if path.name == "conftest.py":
                users = self._tests_below(path.parent)
            pending += users - seen
            seen |= users
        return self._only_tests(seen)

    def _naming(self, changed: Path) -> set[Path]:
        """Return the files outside the package that have a string that ends with a file's name."""
        name = re.compile(rf'["/]{re.escape(changed.name)}"')
        if self._only_tests([changed]):
            return set()
        naming = (path for path, text in self._texts.items() if name.search(text))
        return {path for path in naming if not path.is_relative_to(self._package)}

    def _importers(self, module: Path) -> set[Path]:
        if module.suffix != ".py" or module.name.startswith("test_"):
            return set()
        dotted = ".".join(module.relative_to(self._root).with_suffix("").parts)
        dotted = dotted.removeprefix("src.").removesuffix(".__init__")
        package, _, name = dotted.rpartition(".")
        found = set()
        for path, text in self._texts.items():
            may_import = dotted in text or (f"from {package} import" in text and name in text)
            if may_import and _imports(path, dotted):
                found.add(path)
        return found
