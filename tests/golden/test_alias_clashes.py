"""No alias replaces a name of today's code, and no such name hides an alias."""

import ast
import importlib
import inspect
import textwrap

import pytest

from barnabas.compat import aliases, finder


def old_names(targets):
    return {entry.partition("=")[0] for entries in targets.values() for entry in entries.split()}


def stored_on_self(owner):
    tree = ast.parse(textwrap.dedent(inspect.getsource(owner)))
    attributes = (node for node in ast.walk(tree) if isinstance(node, ast.Attribute))
    return {
        one.attr for one in attributes if isinstance(one.ctx, ast.Store) and ast.unparse(one.value) == "self"
    }


def test_a_new_member_with_the_name_of_an_alias_fails_the_import(monkeypatch):
    monkeypatch.setitem(aliases.MEMBERS, "base.retries", {"Partition": {"replica_set": "followers"}})

    class Source:
        def exec_module(self, module):
            exec("class Partition:\n    def followers(self): ...", vars(module))

    with pytest.raises(ImportError, match=r"^own defines Partition.followers, but MEMBERS in .*aliases.py"):
        finder._AliasLoader("base.retries", Source()).exec_module(type(ast)("own"))


def test_no_class_stores_an_attribute_under_the_name_of_an_alias():
    clashes = []
    for key, owners in aliases.MEMBERS.items():
        for name, targets in owners.items():
            owner = getattr(importlib.import_module(f"barnabas.{key}"), name)
            clashes += [finder.clash_text(owner, one) for one in old_names(targets) & stored_on_self(owner)]
    assert not clashes, "\n".join(clashes)


def test_no_module_hides_an_alias_behind_another_object():
    clashes = []
    for key, targets in aliases.NAMES.items():
        module = importlib.import_module(f"barnabas.{key}")
        for name in old_names(targets) & vars(module).keys():
            if vars(module)[name] is not module.__getattr__(name):
                clashes.append(f"{module.__name__} defines {name}, which NAMES in compat/aliases.py keeps")
    assert not clashes, "\n".join(clashes)
