"""The Python names of a release, with the parameters of its functions and methods.

Record a release by running this file, with its commit as the argument, on a Python that has it installed.
"""

import ast
import importlib
import inspect
import json
import lzma
import sys
from pathlib import Path

import barnabas

RECORDS = Path(__file__).with_name("releases")


def parameters(function):
    """Return [name, kind, is required] of each parameter; None for anything but a Python function."""
    if not inspect.isfunction(function):
        return None
    found = inspect.signature(function).parameters.values()
    return [[one.name, one.kind.name, one.default is one.empty] for one in found]


def _defined_names(path):
    for node in ast.parse(path.read_text()).body:
        if isinstance(node, ast.FunctionDef | ast.ClassDef):
            yield node.name
        elif isinstance(node, ast.Assign | ast.AnnAssign) and node.value is not None:
            for target in getattr(node, "targets", None) or [node.target]:
                yield from (name.id for name in ast.walk(target) if isinstance(name, ast.Name))


def _names_of(module, path):
    for name in {*_defined_names(path), *getattr(module, "__all__", ())}:
        if name.startswith("_"):
            continue
        value = getattr(module, name)
        yield name, parameters(value)
        if isinstance(value, type) and value.__module__ == module.__name__:
            for member in dir(value):
                is_offered = member == "__init__" or not member.startswith("_")
                if is_offered and hasattr(value, member):  # a descriptor may work only in another class
                    yield f"{name}.{member}", parameters(getattr(value, member))


def main():
    package = Path(barnabas.__file__).parent
    modules = {}
    for path in package.rglob("*.py"):
        name = ".".join(path.relative_to(package.parent).with_suffix("").parts).removesuffix(".__init__")
        if "._" not in name:  # neither __main__ nor a module with a leading underscore is offered
            modules[name] = dict(_names_of(importlib.import_module(name), path))
    (RECORDS / f"{sys.argv[1]}.json.xz").write_bytes(
        lzma.compress(json.dumps(modules, sort_keys=True).encode())
    )


if __name__ == "__main__":
    main()
