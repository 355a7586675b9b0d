"""The requests with which an operator manages subjects, in any registry that has Confluent's API."""

from typing import Any, NamedTuple

from barnabas.operations.registry.client import RegistryClient, parsing_response, quoted_subject
from barnabas.operations.registry.errors import Code, RegistryError
from barnabas.operations.registry.model import Schema, member

_NO_CONFIG = (Code.CONFIG_NOT_FOUND, Code.SUBJECT_NOT_FOUND)
"""Older registries use the second."""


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
        return sorted(self._list("/subjects", str))

    def numbers(self, subject: str, *, with_deleted: bool = False) -> list[int]:
        query = "?deleted=true" if with_deleted else ""
        return sorted(self._list(f"/subjects/{quoted_subject(subject)}/versions{query}", int))

    def numbers_if_any(self, subject: str, *, with_deleted: bool = False) -> list[int]:
        """Like `numbers`, but return none for an unknown subject."""
        try:
            return self.numbers(subject, with_deleted=with_deleted)
        except RegistryError as error:
            if error.code != Code.SUBJECT_NOT_FOUND:
                raise
            return []

    def version(self, subject: str, number: int | str = "latest") -> SubjectVersion:
        return _version(
            subject, self._client.request("GET", f"/subjects/{quoted_subject(subject)}/versions/{number}")
        )

    def find(self, subject: str, schema: Schema) -> SubjectVersion | None:
        """Return the subject's version that has this schema, if any."""
        try:
            return _version(
                subject,
                self._client.request("POST", f"/subjects/{quoted_subject(subject)}", schema.to_json()),
            )
        except RegistryError as error:
            if error.code not in (Code.SUBJECT_NOT_FOUND, Code.SCHEMA_NOT_FOUND):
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
            # Older registries compare only with one version at a time.
            numbers = self.numbers_if_any(subject)
            wanted = numbers if self.level(subject)[0].endswith("TRANSITIVE") else numbers[-1:]
            return [one for number in wanted for one in self._problems(f"{path}/{number}", schema)]

    def _problems(self, path: str, schema: Schema) -> list[str]:
        document = self._client.request("POST", f"{path}?verbose=true", schema.to_json())
        with parsing_response():
            if member(document, "is_compatible", bool):
                return []
            return [str(one) for one in member(document, "messages", list, [])] or ["no reason is given"]

    def level(self, subject: str | None) -> tuple[str, bool]:
        """Return a subject's compatibility level, or the registry's for None, and whether it is inherited."""
        try:
            document = self._client.request("GET", _config_path(subject))
        except RegistryError as error:
            if subject is None or error.code not in _NO_CONFIG:
                raise
            document = {}
        with parsing_response():
            level = member(document, "compatibilityLevel", str, None if subject is None else "")
        return (level, False) if level else (self.level(None)[0], True)

    def set_level(self, subject: str | None, level: str) -> None:
        self._client.request("PUT", _config_path(subject), {"compatibility": level})

    def unset_level(self, subject: str) -> None:
        if not self.level(subject)[1]:
            self._client.request("DELETE", _config_path(subject))

    def delete(self, subject: str, number: int | None, *, permanent: bool) -> None:
        """Delete one version or all. Only what is already deleted can be deleted permanently."""
        path = f"/subjects/{quoted_subject(subject)}" + ("" if number is None else f"/versions/{number}")
        self._client.request("DELETE", f"{path}?permanent=true" if permanent else path)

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
    return "/config" if subject is None else f"/config/{quoted_subject(subject)}"
