"""slots.toml and the type stub match the C code, which names slots and methods in unchecked strings."""

import ast
import re
import tomllib
from importlib import import_module
from pathlib import Path
from types import FunctionType, MemberDescriptorType

import pytest

from barnabas import native

FOLDER = Path(native.__file__).parent
CLASSES = tomllib.loads((FOLDER / "slots.toml").read_text())
SOURCES = [path.read_text() for path in FOLDER.glob("*.[ch]")]
MACROS = {
    "slots": {"SLOT|INT|IS_TRUE|SET|SET_INT|ADD": 1},
    "attributes": {"GET": 2, "PUT_FIELD": 3},
    "methods": {"CALL": 1},
}
"""The C macros for each kind of name, with the index of the argument that holds the name."""


def names_in_c(macros, index):
    for source in SOURCES:
        source = re.sub(r"(?m)^#define .*", "", source)
        for use in re.finditer(rf"\b(?:{macros})\(", source):
            at, depth, commas = use.end(), 0, 0
            while commas < index:
                depth += {"(": 1, ")": -1}.get(source[at], 0)
                commas += depth == 0 and source[at] == ","
                at += 1
            yield re.match(r'\s*"?(\w+)', source[at:])[1]


@pytest.mark.parametrize("kind", MACROS)
def test_slots_toml_lists_exactly_the_names_that_the_c_code_uses(kind):
    in_c = {name for macros, index in MACROS[kind].items() for name in names_in_c(macros, index)}
    assert {name for used in CLASSES.values() for name in used.get(kind, ())} == in_c


@pytest.mark.parametrize("path", CLASSES)
def test_each_class_has_the_members_that_slots_toml_lists(path):
    module, _, name = path.rpartition(".")
    owner, used = getattr(import_module(f"barnabas.{module}"), name), CLASSES[path]
    for slot in used.get("slots", ()):
        assert isinstance(getattr(owner, slot), MemberDescriptorType), slot
    for attribute in used.get("attributes", ()):
        assert hasattr(owner, attribute), attribute
    for method in used.get("methods", ()):
        assert isinstance(getattr(owner, method), FunctionType), method
    if used.get("created"):
        assert set(owner.__slots__) - {"__weakref__"} == set(used["slots"]), (
            "the extension must set every slot"
        )
    if "fields" in used:
        assert list(owner._fields) == used["fields"]


def test_the_type_stub_declares_exactly_the_functions_of_the_c_module():
    stub = ast.parse((FOLDER / "_speedups.pyi").read_text())
    declared = {node.name for node in ast.walk(stub) if isinstance(node, ast.FunctionDef)}
    assert declared == set(re.findall(r'\{"(\w+)",', (FOLDER / "module.c").read_text()))
