"""Keeps the protecting settings of the last run in each directory, and refuses a startup that lacks one.

The file has one KEY=VALUE line for each setting. `config/protections.py` decides which settings those are.
"""

import logging
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

from barnabas.config.environment import key_to_variable
from barnabas.config.protections import AUTHORIZER, LostProtection, lost_protections, protecting_settings
from barnabas.config.settings import Settings
from barnabas.metadata.image import ConfigResourceType, MetadataImage
from barnabas.metadata.records import MetadataError
from barnabas.storage.broker_files import PROTECTIONS_FILE
from barnabas.storage.indexes.index_file import read_entries
from barnabas.system.disk import Disk, write_file_durably

_log = logging.getLogger(__name__)

_IMPLIED_BY_ACLS: Final = {AUTHORIZER: "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}


class RememberedProtections:
    """Call `check` before anything is deleted or served, and `store` once the directories are formatted."""

    def __init__(self, settings: Settings, disk: Disk) -> None:
        self._settings = settings
        self._disk = disk
        self._has_acls = False

    def check(self, roots: Iterable[str], image: MetadataImage) -> None:
        """Raise MetadataError if a setting that protected these directories is absent."""
        settings, self._has_acls = self._settings, bool(image.security.acls)
        stored = self._read_all(roots)
        named = set(settings.named_keys)
        for resource in ("", str(settings.node_id)):
            named.update(image.config(ConfigResourceType.BROKER, resource))
        for root, remembered in stored.items():
            if lost := list(lost_protections(remembered, settings.values, named)):
                former = ", ".join(_shown(name, text) for one in lost for name, text in one.former.items())
                raise self._refusal(f"{root} last ran with {former}, which this startup does not set", lost)
        implied = _IMPLIED_BY_ACLS if self._has_acls and not stored else {}
        if lost := list(lost_protections(implied, settings.values, named)):
            raise self._refusal(f"the metadata has ACLs, but {AUTHORIZER} is not set", lost)

    def _refusal(self, cause: str, lost: list[LostProtection]) -> MetadataError:
        losses = ", and ".join(dict.fromkeys(one.loss for one in lost))
        spelled = key_to_variable if self._settings.is_image else "--override {}".format
        waivers = " ".join(f"{spelled(key)}={text}" for one in lost for key, text in one.waivers.items())
        return MetadataError(
            f"{cause}, so {losses}. Start with this broker's usual settings, such as its --config file. "
            f"If you want this change, start once with: {waivers}"
        )

    def store(self, roots: Iterable[str]) -> None:
        """Write this run's settings where they differ. A failure is only logged, as on a full disk."""
        wanted = protecting_settings(self._settings.values, self._settings.named_keys)
        wanted = {name: "".join(text.split()) for name, text in sorted(wanted.items())}
        for root in roots:
            with suppress(OSError):  # an unreadable file is replaced
                stored = self._read(root)
                # Without a file, ACLs would count as a protection again.
                if stored == wanted or (stored is None and not wanted and not self._has_acls):
                    continue
            try:
                write_file_durably(self._disk, f"{root}/{PROTECTIONS_FILE}", _encode(wanted))
            except OSError as error:
                _log.warning(
                    "cannot write %s/%s: %s; the next startup may not notice a missing setting",
                    root, PROTECTIONS_FILE, error,
                )  # fmt: skip

    def _read_all(self, roots: Iterable[str]) -> dict[str, dict[str, str]]:
        """Return the settings by directory. Raises MetadataError if only unreadable files could tell."""
        stored, failure = {}, None
        for root in roots:
            try:
                if (found := self._read(root)) is not None:
                    stored[root] = found
            except OSError as error:
                failure = f"{root}/{PROTECTIONS_FILE}: {error.strerror}"
        if failure and not stored:
            raise MetadataError(
                f"cannot read {failure}; it lists the settings that protect this data. Make it readable, or "
                "delete it and start with this broker's usual settings"
            )
        return stored

    def _read(self, root: str) -> dict[str, str] | None:
        """Return None if there is no file. Raises OSError."""
        try:
            content = bytes(read_entries(self._disk, f"{root}/{PROTECTIONS_FILE}"))
        except FileNotFoundError:
            return None
        lines = (line.partition("=") for line in content.decode(errors="replace").splitlines())
        return {name: text for name, equals, text in lines if equals}


def _encode(settings: Mapping[str, str]) -> bytes:
    return "".join(f"{name}={text}\n" for name, text in settings.items()).encode(errors="replace")


def _shown(name: str, text: str) -> str:
    """Return a setting for the message. Addresses may have come from a config provider."""
    return name if name in ("listeners", "listener.security.protocol.map") else f"{name}={text}"
