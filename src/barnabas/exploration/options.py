"""The options of an exploration, from the command line or test library and from the configuration file."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from difflib import get_close_matches
from itertools import islice
from pathlib import Path
from typing import Any, Final, NamedTuple

from barnabas.base.toml_text import parse_toml
from barnabas.config.sources import read_text_file
from barnabas.exploration.judging.roles import parse_roles
from barnabas.exploration.planning.plan import Scope, parse_kinds
from barnabas.exploration.reporting.findings import check_acceptance
from barnabas.testing import arguments


class Spelling(NamedTuple):
    """How pytest, `barnabas run` or JUnit spells exploration's options, for use in messages.

    `option` is a template for any option's name, such as `--explore-{}`. `role_option` and `accept_option`
    are the text that precedes a value of those two options, such as `--explore-role `.
    """

    option: str
    role_option: str
    accept_option: str


PYTEST: Final = Spelling("--kafka-explore-{}", "--kafka-explore-role ", "--kafka-explore-accept ")
COMMAND: Final = Spelling("--explore-{}", "--explore-role ", "--explore-accept ")
JUNIT: Final = Spelling("-Dbarnabas.explore.{}", "-Dbarnabas.explore.roles=", "-Dbarnabas.explore.accept=")

_LISTS: Final = ("topics", "clients", "roles", "accept")
_DEFAULTS: Final = {
    "kinds": "default",
    "budget": 50,
    "timeout": 60,
    "jobs": 1,
    "report": None,
    "strict": False,
    "verbose": False,
}
_FOLDERS_MAX: Final = 5_000
_FILES: Final = {"barnabas.toml": ("explore",), "pyproject.toml": ("tool", "barnabas", "explore")}


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The options of one exploration.

    Attributes:
        budget: the maximum number of runs with faults to plan for one test.
        timeout_s: the fixed part of a rerun's time limit. Twice the duration of the test's first run is added
            to it.
        accepted: the user's `accept` list. Each entry names a result that should not fail the test. The
            result is a bug, a difference in output, or something that cannot be checked.
        is_strict: the test also fails if its output differs under a fault, or if something cannot be checked.
            An entry in `accepted` can allow either.
        is_verbose: each run is shown.
        file: the configuration file that was read.
        unread_files: the ignored barnabas.toml files in subfolders of the working directory. They were
            ignored because the test command does not show which folder its tests are in.
    """

    spelling: Spelling
    scope: Scope = field(default_factory=Scope)
    budget: int = 50
    timeout_s: float = 60
    accepted: Sequence[str] = ()
    jobs: int = 1
    report_path: Path | None = None
    is_strict: bool = False
    is_verbose: bool = False
    file: Path | None = None
    accepted_in_file: Sequence[str] = ()
    unread_files: Sequence[Path] = ()

    @property
    def mode(self) -> str:
        """The summary line that says whether the exploration is strict, and which file
        its options came from.
        """
        strict = self.spelling.option.format("strict")
        mode = (
            "strict mode" if self.is_strict else f"not strict: differences and gaps fail only with {strict}"
        )
        if self.file:
            mode += f"; options from {self.file}"
        if self.unread_files:
            names = ", ".join(map(str, self.unread_files))
            mode += f"; NOT READ, because it is below the working directory: {names}"
        return mode


def _texts(name: str, value: object) -> list[str]:
    return [arguments.text(f"each of {name}", text) for text in arguments.items(name, value)]


def _check_spelling(project: Mapping[str, Any]) -> None:
    """Refuse a misspelt Barnabas table in pyproject.toml, which would otherwise be ignored."""
    tools = dict(arguments.pairs("tool", project.get("tool")))
    arguments.fields("tool.barnabas", tools.pop("barnabas", None), ("explore",))
    wrong = [name for name in project if name in ("barnabas", "explore")]
    wrong += (f"tool.{name}" for name in get_close_matches("barnabas", tools, cutoff=0.85))
    if wrong:
        raise ValueError(f"[{wrong[0]}] is not read; use [tool.barnabas.explore]")


def _table_of(path: Path) -> dict[str, Any] | None:
    """Read and validate the exploration options in a barnabas.toml or pyproject.toml file.

    Return None if the file has no table for them.
    """
    table: Any = parse_toml(read_text_file(str(path)))
    if path.name == "barnabas.toml":
        arguments.fields("the file", table, _FILES[path.name])
    else:
        _check_spelling(table)
    for key in _FILES[path.name]:
        table = table.get(key) if isinstance(table, dict) else None
    if table is None:
        return None
    options = arguments.fields(".".join(_FILES[path.name]), table, (*_DEFAULTS, *_LISTS))
    _checked(COMMAND, {**_DEFAULTS, **options})
    if "report" in options:
        options["report"] = str(path.parent / options["report"])
    return {**options, "file": path, "accepted_in_file": options.get("accept", ())}


def _project_options(start: Path) -> dict[str, Any]:
    """Return the options of the nearest configuration file, from `start` up to the repository's root."""
    for folder in (start, *start.parents):
        for path in (folder / name for name in _FILES):
            try:
                if path.is_file() and (options := _table_of(path)) is not None:
                    return options
            except (OSError, ValueError, TypeError, RecursionError) as error:
                raise ValueError(f"{path}: {error}") from None
        if (folder / ".git").exists():
            break
    return {}


def _checked(spelling: Spelling, given: Mapping[str, Any]) -> Options:
    timeout_s, report = arguments.seconds("timeout", given["timeout"]), given["report"]
    if not 0 < timeout_s <= 86_400:
        raise ValueError("timeout must be positive and within a day")
    topics, clients, roles, accepted = (_texts(name, given.get(name, ())) for name in _LISTS)
    named = given["kinds"]
    kinds = parse_kinds(named if isinstance(named, str) else ",".join(_texts("kinds", named)))
    if report is not None and "\0" in arguments.text("report", report):
        raise ValueError("report must be a path without a NUL character")
    return Options(
        spelling=spelling,
        scope=Scope(kinds=kinds, topics=topics, clients=clients, roles=parse_roles(roles)),
        budget=arguments.integer("budget", given["budget"], 1),
        timeout_s=timeout_s,
        accepted=[check_acceptance(text) for text in accepted],
        jobs=arguments.integer("jobs", given["jobs"], 1, 64),
        report_path=None if report is None else Path(report).absolute(),
        is_strict=arguments.flag("strict", given["strict"]),
        is_verbose=arguments.flag("verbose", given["verbose"]),
        file=given.get("file"),
        accepted_in_file=given.get("accepted_in_file", ()),
    )


def _files_below(start: Path) -> Iterator[Path]:
    for folder, folders, files in islice(os.walk(start), _FOLDERS_MAX):
        folders[:] = sorted(name for name in folders if not name.startswith(".") and name != "node_modules")
        if "barnabas.toml" in files and Path(folder) != start:
            yield Path(folder, "barnabas.toml")


def options_of_command(spelling: Spelling, words: Sequence[str], **given: Any) -> Options:
    """Parse the options for exploring a command.

    If the command's arguments point into a subfolder that has a barnabas.toml, that file is used.
    """
    below = list(_files_below(Path.cwd()))
    paths = [Path(os.path.abspath(word)) for word in words]
    named = [file.parent for file in below if any(path.is_relative_to(file.parent) for path in paths)]
    is_one_place = named and all(map(named[-1].is_relative_to, named))
    options = parse_options(spelling, named[-1] if is_one_place else None, **given)
    return replace(options, unread_files=[] if is_one_place else below)


def parse_options(spelling: Spelling, folder: Path | None = None, **given: Any) -> Options:
    """Validate exploration's options and merge them with the configuration file's, or raise ValueError.

    A given list adds to that of the file. Any other value replaces the file's, unless it is None.

    Args:
        folder: the test's folder. The search for the file starts there, and then in the working directory.
    """
    in_file = (folder and _project_options(folder)) or _project_options(Path.cwd())
    merged: dict[str, Any] = {**_DEFAULTS, **in_file}
    for name, value in given.items():
        if name in _LISTS:
            merged[name] = [*merged.get(name, ()), *_texts(name, value)]
        elif value is not None:
            merged[name] = value
    return _checked(spelling, merged)
