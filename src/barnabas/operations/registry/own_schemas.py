"""Finds the id of a copied record's schema in a registry, which may not be the one that it came from."""

from collections.abc import Iterator
from functools import cache
from itertools import chain

from barnabas.operations.registry.client import RegistryClient
from barnabas.operations.registry.errors import Code, InvalidSchemaError, RegistryError
from barnabas.operations.registry.subjects import Subjects


class OwnSchemas:
    """Methods raise RegistryError."""

    def __init__(self, client: RegistryClient) -> None:
        self._client, self._subjects = client, Subjects(client)
        self.find = cache(self._find)

    def _find(self, schema_id: int, fingerprint: str | None, subjects: tuple[str, ...]) -> int | None:
        """Return the id of a record's schema here, or None if nothing shows that the registry has it.

        Args:
            schema_id: the id that the record had.
            fingerprint: that of its schema. Without it, the id counts only as a version of `subjects`.
            subjects: where the schema may have another id.
        """
        if fingerprint is None:
            return schema_id if schema_id in self._ids(subjects) else None
        if self._has(schema_id, fingerprint):
            return schema_id
        return next((other for other in self._ids(subjects) if self._has(other, fingerprint)), None)

    def _has(self, schema_id: int, fingerprint: str) -> bool:
        try:
            return self._client.fingerprint(schema_id) == fingerprint
        except InvalidSchemaError:
            return False
        except RegistryError as error:
            if error.code != Code.SCHEMA_NOT_FOUND:
                raise
            return False

    def _ids(self, subjects: tuple[str, ...]) -> Iterator[int]:
        for subject in chain(subjects, self._by_record_name(subjects)):
            for number in reversed(self._subjects.numbers_if_any(subject, with_deleted=True)):
                yield self._subjects.version(subject, f"{number}?deleted=true").id

    def _by_record_name(self, subjects: tuple[str, ...]) -> Iterator[str]:
        """Yield the subjects TOPIC-RECORD of the same topics, which a topic with several types has."""
        try:
            names = self._subjects.names()
        except RegistryError as error:
            if error.status not in (401, 403):
                raise
            return
        topics = {subject.rpartition("-")[0] for subject in subjects}
        for name in names:
            topic, _, record = name.rpartition("-")
            if topic in topics and record not in ("key", "value"):
                yield name
