"""The requests with which an operator manages subjects, in any registry that has Confluent's API."""

from collections.abc import Callable
from typing import Any, NamedTuple

from barnabas.operations.registry.client import RegistryClient, parsing_response, quoted_subject
from barnabas.operations.registry.errors import Code, RegistryError
from barnabas.operations.registry.model import Schema, member

_NO_CONFIG = (Code.CONFIG_NOT_FOUND, Code.SUBJECT_NOT_FOUND)
"""Older registries use the second."""

_NO_VERSION = (Code.SUBJECT_NOT_FOUND, Code.VERSION_NOT_FOUND)


class SubjectVersion(NamedTuple):
    subject: str
    version: int
    id: int
    schema: Schema


class Subjects:
    """Methods raise RegistryError."""

    def __init__(self, client: RegistryClient) -> None:
        self._client = client

    def names(self) -> list[str]:
        """Return all subjects. Confluent's registry can limit a response, and Karapace ignores `offset`."""
        names: set[str] = set()
        page = self._list("/subjects", str)
        while not names.issuperset(page):
            names.update(page)
            page = self._list(f"/subjects?offset={len(names)}", str)
        return sorted(names)

    def numbers(self, subject: str, *, with_deleted: bool = False) -> list[int]:
        query = "?deleted=true" if with_deleted else ""
        return sorted(self._list(f"/subjects/{quoted_subject(subject)}/versions{query}", int))

    def numbers_if_any(self, subject: str, *, with_deleted: bool = False) -> list[int]:
        """Like `numbers`, but return none for an unknown subject, or for a name that no subject can have."""
        try:
            return self.numbers(subject, with_deleted=with_deleted)
        except RegistryError as error:
            if error.code not in (Code.SUBJECT_NOT_FOUND, Code.INVALID_SUBJECT):
                raise
            return []

    def version(self, subject: str, number: int | str = "latest") -> SubjectVersion:
        return _version(
            subject, self._client.request("GET", f"/subjects/{quoted_subject(subject)}/versions/{number}")
        )

    def find(self, subject: str, schema: Schema) -> SubjectVersion | None:
        """Return the subject's version that has this schema, if any. `problems` says if it is invalid."""
        try:
            return _version(
                subject,
                self._client.request("POST", f"/subjects/{quoted_subject(subject)}", schema.to_json()),
            )
        except RegistryError as error:
            if error.code not in (Code.SUBJECT_NOT_FOUND, Code.SCHEMA_NOT_FOUND, Code.INVALID_SCHEMA):
                raise
            return None

    def register(self, subject: str, schema: Schema) -> tuple[SubjectVersion, bool]:
        """Return the version that the registry has after registering a schema, and whether it is new."""
        before = self.numbers_if_any(subject)
        schema_id = self._client.register(subject, schema)
        # Not by `find`, because the registry may have normalized the schema or added its default metadata.
        for number in reversed(self.numbers(subject)):
            if (found := self.version(subject, number)).id == schema_id:
                return found, number not in before
        raise RegistryError(Code.INTERNAL, f"the registry gave the id {schema_id}, but {subject} lacks it")

    def problems(self, subject: str, schema: Schema) -> list[str]:
        """Return why the subject's compatibility level would refuse a schema; none if it would not."""
        path = f"/compatibility/subjects/{quoted_subject(subject)}/versions"
        try:
            return self._problems(path, schema)
        except RegistryError as error:
            if error.code not in (Code.NO_ROUTE, Code.METHOD_NOT_ALLOWED):
                raise
        # Karapace and older registries take one version at a time. They check the schema before the version.
        numbers = self.numbers_if_any(subject)[::-1]
        is_transitive = self.level(subject)[0].endswith("TRANSITIVE")
        for number in numbers if numbers and is_transitive else ["latest"]:
            try:
                if problems := self._problems(f"{path}/{number}", schema):
                    return problems
            except RegistryError as error:
                if numbers or error.code not in _NO_VERSION:
                    raise
        return []

    def _problems(self, path: str, schema: Schema) -> list[str]:
        document = self._client.request("POST", f"{path}?verbose=true", schema.to_json())
        with parsing_response():
            if member(document, "is_compatible", bool):
                return []
            return [str(one) for one in member(document, "messages", list, [])] or ["no reason is given"]

    def level(self, subject: str | None) -> tuple[str, bool]:
        """Return a subject's compatibility level, or the registry's for None, and whether it is inherited."""
        if subject is None:
            document = self._client.request("GET", "/config")
            with parsing_response():
                return member(document, "compatibilityLevel", str), False
        if subject and (own := self._level_at(_config_path(subject))):
            return own, False
        # In Confluent's registry, the subject's context can have a level too.
        inherited = subject and self._level_at(f"{_config_path(subject)}?defaultToGlobal=true")
        return inherited or self.level(None)[0], True

    def _level_at(self, path: str) -> str:
        try:
            document = self._client.request("GET", path)
        except RegistryError as error:
            if error.code not in _NO_CONFIG:
                raise
            return ""
        with parsing_response():
            return member(document, "compatibilityLevel", str, "")

    def set_level(self, subject: str | None, level: str) -> None:
        self._client.request("PUT", _config_path(subject), {"compatibility": level})

    def unset_level(self, subject: str) -> None:
        if not self.level(subject)[1]:
            self._delete(_config_path(subject), lambda: self.level(subject)[1])

    def delete(self, subject: str, number: int | None, *, permanent: bool) -> None:
        """Delete one version or all. Only what is already deleted can be deleted permanently."""

        def is_gone() -> bool:
            left = self.numbers_if_any(subject, with_deleted=permanent)
            return not left if number is None else number not in left

        path = f"/subjects/{quoted_subject(subject)}" + ("" if number is None else f"/versions/{number}")
        self._delete(f"{path}?permanent=true" if permanent else path, is_gone)

    def _delete(self, path: str, is_gone: Callable[[], bool]) -> None:
        """Send a DELETE. A retry gets the status 404 if the attempt that seemed to fail has taken effect."""
        try:
            self._client.request("DELETE", path)
        except RegistryError as error:
            if error.status != 404 or not is_gone():
                raise

    def _list(self, path: str, kind: type) -> list[Any]:
        document = self._client.request("GET", path)
        with parsing_response():
            if not isinstance(document, list) or any(type(one) is not kind for one in document):
                raise ValueError("expected a list of names or numbers")
        return document


def _version(subject: str, document: object) -> SubjectVersion:
    with parsing_response():
        number, schema_id = member(document, "version", int), member(document, "id", int)
        return SubjectVersion(subject, number, schema_id, Schema.from_json(document))


def _config_path(subject: str | None) -> str:
    if subject == "":
        raise RegistryError(
            Code.INVALID_SUBJECT,
            "the empty subject has no level of its own; the registry's level would change",
        )
    return "/config" if subject is None else f"/config/{quoted_subject(subject)}"
