"""The import hook that applies the alias table."""

import sys
from collections.abc import Sequence
from functools import wraps
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import find_spec
from operator import attrgetter
from types import ModuleType
from typing import Any

from barnabas.compat.aliases import COMPLETED, KEYWORDS, MEMBERS, MODULES, NAMES, PARAMETERS, WRAPPED

_PACKAGE = "barnabas"
_TABLES = MODULES, NAMES, MEMBERS, PARAMETERS, COMPLETED, WRAPPED


class AliasFinder:
    """Finds the modules that the alias table mentions, and leaves all others to Python."""

    def find_spec(
        self, name: str, path: Sequence[str] | None, _target: ModuleType | None = None
    ) -> ModuleSpec | None:
        package, _, key = name.partition(".")
        if package != _PACKAGE or not any(key in table for table in _TABLES):
            return None
        spec = None if key in MODULES else PathFinder.find_spec(name, path)
        if spec is None or spec.loader is None:
            spec = ModuleSpec(name, None, is_package=any(old.startswith(f"{key}.") for old in MODULES))
        spec.loader = _AliasLoader(key, spec.loader)  # type: ignore[assignment]
        return spec


class _AliasLoader:
    """Loads a moved module's replacement, or the module itself with aliases for its moved names."""

    def __init__(self, key: str, source: Any) -> None:
        self._key = key
        self._source = source

    def __getattr__(self, name: str) -> Any:
        return getattr(self._source, name)

    def get_code(self, name: str) -> Any:
        """Return the code that `python -m` runs."""
        if self._key not in MODULES:
            return self._source.get_code(name)
        moved: Any = find_spec(MODULES[self._key], _PACKAGE)
        return moved.loader.get_code(moved.name)

    def create_module(self, _spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        if self._key in MODULES:
            # The import statement returns what sys.modules holds when loading ends.
            sys.modules[module.__name__] = import_module(MODULES[self._key], _PACKAGE)
            return
        if self._source is not None:
            self._source.exec_module(module)
        if self._key in NAMES:
            _offer_moved_names(module, NAMES[self._key])
        for owner, targets in MEMBERS.get(self._key, {}).items():
            for old, (target, new) in _moves(targets).items():
                member = _Lent(target, owner, new) if target.startswith(".") else _Forwarded(target, new)
                _refuse_clash(getattr(module, owner), old)
                setattr(getattr(module, owner), old, member)
        for path, names in PARAMETERS.get(self._key, {}).items():
            owner, _, function = path.rpartition(".")
            holder = getattr(module, owner) if owner else module
            setattr(holder, function, _ignoring(names.split(), getattr(holder, function)))
        for owner, (target, names) in KEYWORDS.get(self._key, {}).items():
            holder = getattr(module, owner)
            holder.__init__ = _converting(target, set(names.split()), holder.__init__)
        for name, target in WRAPPED.get(self._key, {}).items():
            source, _, wrapper = target.partition(":")
            setattr(module, name, getattr(import_module(source, _PACKAGE), wrapper)(getattr(module, name)))
        for path, (parameter, names, target) in COMPLETED.get(self._key, {}).items():
            owner, _, method = path.partition(".")
            holder = getattr(module, owner)
            function = vars(holder)[method]
            wrapper = _completing(parameter, names.split(), target, getattr(function, "__func__", function))
            setattr(holder, method, classmethod(wrapper) if isinstance(function, classmethod) else wrapper)


def _refuse_clash(owner: type, name: str) -> None:
    """Raise ImportError if a class has a member of its own that an alias would replace."""
    for base in owner.__mro__[:-1]:
        members = {**vars(base).get("__annotations__", {}), **vars(base)}
        if name in members and not isinstance(members[name], _Forwarded | _Lent):
            raise ImportError(clash_text(base, name))


def clash_text(owner: type, name: str) -> str:
    return (
        f"{owner.__module__} defines {owner.__qualname__}.{name}, but MEMBERS in barnabas/compat/aliases.py "
        "keeps that name for released programs; choose another name, or remove the alias if they agree"
    )


def _completing(parameter: str, members: list[str], target: str, function: Any) -> Any:
    """Wrap a method so that it adapts an argument that lacks any of these members."""
    module, _, name = target.partition(":")
    position = function.__code__.co_varnames.index(parameter)

    def completed(given: object) -> object:
        if all(hasattr(given, member) for member in members):
            return given
        return getattr(import_module(module, _PACKAGE), name)(given)

    @wraps(function)
    def call(*arguments: Any, **keywords: Any) -> Any:
        if parameter in keywords:
            keywords[parameter] = completed(keywords[parameter])
        elif position < len(arguments):
            arguments = *arguments[:position], completed(arguments[position]), *arguments[position + 1 :]
        return function(*arguments, **keywords)

    return call


def _converting(target: str, names: set[str], function: Any) -> Any:
    def call(self: object, *arguments: Any, **keywords: Any) -> None:
        if not names.isdisjoint(keywords):
            keywords = import_module(target, _PACKAGE).convert(**keywords)
        function(self, *arguments, **keywords)

    call.__signature__ = _widened(function, sorted(names), by_position=False)  # type: ignore[attr-defined]
    return call


def _ignoring(names: list[str], function: Any) -> Any:
    """Wrap a function so that it drops arguments for the last parameters that it had, and renames others."""
    count = function.__code__.co_argcount

    @wraps(function)
    def call(*arguments: Any, **keywords: Any) -> Any:
        if not keywords and len(arguments) <= count:
            return function(*arguments)
        for name in names:
            old, _, new = name.partition("=")
            if new and old in keywords:
                keywords[new] = keywords[old]
            keywords.pop(old, None)
        return function(*arguments[:count], **keywords)

    call.__signature__ = _widened(function, names, by_position=True)  # type: ignore[attr-defined]
    return call


def _widened(function: Any, names: list[str], *, by_position: bool) -> object:
    """Return a function's signature with optional parameters added. `old=new` can stand in for `new`."""
    from inspect import Parameter, signature  # noqa: PLC0415 - `import barnabas` does not need it

    own = signature(function)
    renamed = {name.partition("=")[2] for name in names}
    parameters, is_optional = [], False
    for one in own.parameters.values():
        is_optional = one.name in renamed or (is_optional and one.kind is Parameter.POSITIONAL_OR_KEYWORD)
        parameters.append(one.replace(default=None) if is_optional and one.default is one.empty else one)
    for name in names:
        old, _, new = name.partition("=")
        kind = Parameter.POSITIONAL_OR_KEYWORD if by_position and not new else Parameter.KEYWORD_ONLY
        parameters.append(Parameter(old, kind, default=None))
    return own.replace(parameters=sorted(parameters, key=attrgetter("kind")))


def _moves(targets: dict[str, str]) -> dict[str, tuple[str, str]]:
    """Return the target and the new name of each old name."""
    return {
        entry.partition("=")[0]: (target, entry.rpartition("=")[2])
        for target, entries in targets.items()
        for entry in entries.split()
    }


class _Forwarded:
    """A member that was renamed, or that moved to a collaborator."""

    def __init__(self, collaborator: str, name: str) -> None:
        self._collaborator = collaborator
        self._name = name

    def _holder(self, instance: object) -> object:
        return attrgetter(self._collaborator)(instance) if self._collaborator else instance

    def __get__(self, instance: object, owner: type) -> Any:
        if instance is None:
            return self if self._collaborator else getattr(owner, self._name)
        return getattr(self._holder(instance), self._name)

    def __set__(self, instance: object, value: object) -> None:
        setattr(self._holder(instance), self._name, value)


class _Lent:
    """A member that only `compat` implements. Its module is imported on first use."""

    def __init__(self, module: str, owner: str, name: str) -> None:
        self._module = module
        self._owner = owner
        self._name = name

    def _member(self) -> Any:
        module = import_module(self._module, _PACKAGE)
        return vars(getattr(module, self._owner, module))[self._name]

    def __get__(self, instance: object, owner: type) -> Any:
        member = self._member()
        return member.__get__(instance, owner) if hasattr(member, "__get__") else member

    def __set__(self, instance: object, value: object) -> None:
        member = self._member()
        if hasattr(member, "__set__"):
            member.__set__(instance, value)
        else:
            vars(instance)[self._name] = value


def _offer_moved_names(module: ModuleType, targets: dict[str, str]) -> None:
    moved = _moves(targets)

    def find_moved(name: str) -> object:
        if name == "__all__":
            return [public for public in (*vars(module), *moved) if not public.startswith("_")]
        if f"{module.__name__}.{name}".removeprefix(f"{_PACKAGE}.") in MODULES:
            return import_module(f"{module.__name__}.{name}")
        if name not in moved:
            raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")
        target, new_name = moved[name]
        return attrgetter(new_name)(import_module(target, _PACKAGE) if target else module)

    vars(module)["__getattr__"] = find_moved
