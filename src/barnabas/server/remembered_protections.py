"""Keeps the protecting settings of the last run in each directory, and refuses a startup that is weaker.

`config/last_settings.py` has the file's format and the rule. Where no file tells how a directory last ran,
its data does (`protection_evidence.py`). A file that cannot be read stops startup.
"""

import logging
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from barnabas.base.broker_files import PROTECTIONS_FILE
from barnabas.config.broker_checks import usable_configs
from barnabas.config.definitions import BrokerConfigs, broker_definition
from barnabas.config.environment import key_to_variable
from barnabas.config.last_settings import RunSettings, decode_run
from barnabas.config.protections import (
    ACLS,
    AUTHORIZER,
    DROP_KEY,
    LOGIN,
    RETENTION,
    Protection,
    describe_losses,
)
from barnabas.config.settings import Settings
from barnabas.metadata.image import ConfigResourceType, MetadataImage
from barnabas.metadata.records import MetadataError
from barnabas.server import protection_evidence
from barnabas.storage.indexes.index_file import read_entries
from barnabas.system.disk import Disk, write_file_durably

_log = logging.getLogger(__name__)

_UNREADABLE: Final = "unreadable"
"""For `--drop-protection`: whatever a corrupt file listed."""

_USUAL_SETTINGS: Final = "this broker's usual settings, such as its --config file and its variables"


class RememberedProtections:
    """Call `check` before anything is deleted or served, and `store` once the directories are formatted."""

    def __init__(self, settings: Settings, disk: Disk) -> None:
        self._settings = settings
        self._disk = disk
        self._now = RunSettings.of(settings)

    def check(self, roots: Sequence[str], image: MetadataImage, *, is_foreign: bool) -> None:
        """Raise MetadataError if this startup protects less than the last run, and nobody decided that.

        Args:
            is_foreign: another program used the directories last, so their files may be out of date.
        """
        brokers = self._broker_configs(image)
        stored = self._read_all(roots)
        overrides = (image.config(ConfigResourceType.TOPIC, name) for name in image.topics)
        topics = [dict(items) for items in {frozenset(), *(frozenset(one.items()) for one in overrides)}]
        found: list[tuple[str, Protection]] = []
        for root, last in stored.items():
            # An option that was left in place is no decision about this startup.
            dropped = self._now.dropped - last.dropped
            lost = [one for one in last.lost_by(self._now, brokers, topics) if one.name not in dropped]
            found += [(self._describe_change(root, last, lost), one) for one in lost]
            if left := sorted({one.name for one in lost} & self._now.dropped):
                raise MetadataError(
                    f"{found[-1][0]}, so {describe_losses(lost)}. {self._option(left)} does not count, "
                    f"because the last run had it too. Start once without it, and with {_USUAL_SETTINGS}"
                )
        if is_foreign or not any(last.is_complete for last in stored.values()):
            decided = self._now.dropped | {one.name for _, one in found}
            found += self._shown_by_data(roots, image, brokers, decided, has_file=bool(stored))
        if found:
            causes = ", and ".join(dict.fromkeys(cause for cause, _ in found))
            raise MetadataError(
                f"{causes}, so {describe_losses(one for _, one in found)}. Start with {_USUAL_SETTINGS}. "
                f"If you want this change, start once with: {self._option_with(one.name for _, one in found)}"
            )
        if self._now.dropped:
            _log.warning("%s is for one startup; remove it now", self._option(sorted(self._now.dropped)))

    def last_values(self, root: str) -> Mapping[str, str]:
        """Return the protecting settings of a directory's last run, if it tells. Raises MetadataError."""
        last = self._read_all([root]).get(root)
        return last.in_force if last else {}

    def _broker_configs(self, image: MetadataImage) -> BrokerConfigs:
        def dynamic(resource: str) -> dict[str, str]:
            stored = image.config(ConfigResourceType.BROKER, resource)
            return {key: stored[key] for key in stored if (known := broker_definition(key)) and known.dynamic}

        node, static = str(self._settings.node_id), self._settings.static_values
        return usable_configs(BrokerConfigs(broker=dynamic(node), cluster=dynamic(""), static=static))[0]

    def _shown_by_data(
        self,
        roots: Sequence[str],
        image: MetadataImage,
        brokers: BrokerConfigs,
        skipped: Collection[str],
        *,
        has_file: bool,
    ) -> list[tuple[str, Protection]]:
        settings, causes = self._settings, dict[Protection, str | None]()
        if RETENTION.name not in skipped:
            causes[RETENTION] = protection_evidence.lost_retention(self._disk, roots, image, brokers)
        # ACLs outlive the authorizer, so they prove nothing against a file.
        if ACLS.name not in skipped and image.security.acls and not (has_file or settings.text(AUTHORIZER)):
            causes[ACLS] = f"the metadata has ACLs, but {AUTHORIZER} names no class"
        if LOGIN.name not in skipped and roots:
            static = settings.with_dynamic(brokers.cluster, brokers.broker).static_values
            causes[LOGIN] = protection_evidence.lost_login(image, settings.node_id, static)
        return [(cause, protection) for protection, cause in causes.items() if cause]

    def _describe_change(self, root: str, last: RunSettings, lost: Iterable[Protection]) -> str:
        changed = [
            key if "listeners" in key or key.endswith(".map") else f"{key}={text}"  # may be a provider's
            for protection in lost
            for key, text in last.in_force.items()
            if re.fullmatch(protection.keys, key)
            and key in last.given
            and self._now.in_force.get(key) != text
        ]
        former = ", ".join(dict.fromkeys(changed)) or "settings"
        return f"{root} last ran with {former}, which this startup lacks"

    def _option_with(self, names: Iterable[str]) -> str:
        return self._option(sorted({*self._now.dropped, *names}))

    def _option(self, names: Iterable[str]) -> str:
        option = f"{key_to_variable(DROP_KEY)}=" if self._settings.is_image else "--drop-protection "
        return option + ",".join(names)

    def store(self, roots: Iterable[str]) -> None:
        """Write this run's settings where they differ. A failure is only logged, as on a full disk."""
        content = self._now.encode()
        for root in roots:
            with suppress(OSError):  # a missing or unreadable file is written
                if self._read(root) == content:
                    continue
            try:
                write_file_durably(self._disk, f"{root}/{PROTECTIONS_FILE}", content)
            except OSError as error:
                _log.warning(
                    "cannot write %s/%s: %s; the next startup may not notice a missing setting",
                    root, PROTECTIONS_FILE, error,
                )  # fmt: skip

    def _read_all(self, roots: Iterable[str]) -> dict[str, RunSettings]:
        """Return the settings by directory. Raises MetadataError if only unreadable files could tell."""
        stored, failure = {}, None
        for root in roots:
            try:
                content = self._read(root)
            except FileNotFoundError:
                continue
            except OSError as error:
                failure = f"{root}/{PROTECTIONS_FILE}: {error.strerror}"
                continue
            if not content:
                continue  # 0.15.0 wrote such files, but a truncated one looks the same, so the data must tell
            if last := decode_run(content, self._now) or self._own_with_one_wrong_byte(content):
                stored[root] = last
            else:
                failure = f"{root}/{PROTECTIONS_FILE}: it is corrupt"
        if failure and not stored and _UNREADABLE not in self._now.dropped:
            raise MetadataError(
                f"cannot read {failure}. It lists the settings that protected this data in the last run. "
                f"Make sure that this startup has {_USUAL_SETTINGS}, and then start once with: "
                f"{self._option_with([_UNREADABLE])}"
            )
        return stored

    def _own_with_one_wrong_byte(self, content: bytes) -> RunSettings | None:
        """Return the present settings if a corrupt file is theirs. Others differ in the checksum too."""
        own = self._now.encode()
        is_own = len(own) == len(content) and sum(a != b for a, b in zip(own, content, strict=True)) == 1
        return self._now if is_own else None

    def _read(self, root: str) -> bytes:
        return bytes(read_entries(self._disk, f"{root}/{PROTECTIONS_FILE}"))
