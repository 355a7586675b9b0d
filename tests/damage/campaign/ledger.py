"""Keeps account of the records that must be served, and of the backups that must not change.

A record is owed while some place holds it intact: a replica, the remote tier, or a copy that the operator has
named. An accident ends a claim by destroying the bytes. An announcement ends only the claim on its own
broker, so it does not excuse the loss of a record that another place has. That takes a command which has
refused that place's records and said why, before the operator gives them up.
"""

import re
from collections import defaultdict

from tests.damage.campaign.clients import EARLIEST
from tests.damage.campaign.segments import digests, records_in
from tests.damage.campaign.site import PARTITION

COPY, REMOTE = "copy", "remote"
NO_END = 2**63

_TRUNCATED = re.compile(rf"{PARTITION}: .*the log ends at offset (\d+).* are truncated")
_UNSYNCED = re.compile(rf"{PARTITION}: .*offsets (\d+) to \d+ were not synced and are lost")
_GONE = re.compile(rf".*/{PARTITION}: the segments with offsets (\d+) to (\d+) are gone")
_IN_NEITHER_TIER = re.compile(rf"{PARTITION}: tiered storage will retry: .* are not local")
_QUARANTINED = re.compile(rf"{PARTITION}: \d+ segments were put before its log start offset (\d+)")


def fate_of(record):
    return record.value.split()[0].decode() if record.value else "plain"


class Ledger:
    """Call `open` before the first accident.

    Attributes:
        held: by place, the records that are owed because of it.
        messages: by broker, its last message about damage to the partition.
        gone: by broker, the offsets of a segment that it has only warned about.
        in_neither_tier: the brokers that have logged such offsets since their startup.
        refused: the records that a command has refused to take.
    """

    def __init__(self, site, clients):
        self._site, self._clients = site, clients
        self.held, self.messages = defaultdict(set), {}
        self.gone, self.in_neither_tier, self.refused = {}, set(), set()
        self._start = 0
        self._visible = set()
        self._may_hide, self._may_expose = 0, 0
        self._cut_markers = set()
        self._backups = {}
        site.on_message = self._read

    def open(self):
        """Note what clients see before the accidents."""
        self._start = self._clients.offset(EARLIEST)
        self._visible = set(self._clients.consume(self._clients.leader(), read_committed=True))
        for node_id in self._site.replicas:
            self.held[node_id] = self.intact(self._site.log(node_id))
        self.held[REMOTE] = self.intact(self._site.store)
        self.check_served()

    def intact(self, folder):
        """Return a directory's acknowledged records, except those that had expired before the accidents."""
        found = records_in(folder) & self._clients.written
        return {one for one in found if one.offset >= self._start and fate_of(one) != "unreplicated"}

    def accident(self, node_id, change):
        """Call `change`, and account for the records that it destroys or puts back."""
        before = self.intact(self._site.log(node_id))
        self._site.story.append(f"broker {node_id}: {change()}")
        after = self.intact(self._site.log(node_id))
        self.held[node_id] = (self.held[node_id] & after) | (after - before)

    def acknowledged(self, records):
        self.held["producer"] |= records

    def restored(self, records, start, end):
        """Owe a backup's records instead of the log's, and the remote records before its end."""
        remote = {one for one in self.held[REMOTE] if one.offset < end}
        self.held.clear()
        self.held[1], self.held[REMOTE] = {one for one in records if one.offset >= start}, remote
        self._start, self._visible = min(start, self._start), set()

    # Announcements

    def announce(self, node_id, offsets, *, hidden=0, exposed=0):
        self.held[node_id] = {one for one in self.held[node_id] if one.offset not in offsets}
        self.give_up({one for one in self.refused if one.offset in offsets})
        self._may_hide += hidden
        self._may_expose += exposed

    def give_up(self, records):
        for held in self.held.values():
            held -= records

    def _read(self, node_id, text):
        if PARTITION not in text:
            return
        self._site.story.append(f"  [{node_id}] {text}")
        if text.startswith((f"{PARTITION} is not repaired", f"{PARTITION} cannot be opened")):
            self.messages[node_id] = text
        if found := _TRUNCATED.match(text) or _UNSYNCED.match(text):
            self.announce_cut(node_id, int(found[1]))
        if found := _GONE.match(text):
            self.gone[node_id] = range(int(found[1]), int(found[2]) + 1)
        if _IN_NEITHER_TIER.match(text):
            self.in_neither_tier.add(node_id)
        if found := _QUARANTINED.match(text):
            self.announce(node_id, range(int(found[1])))

    def announce_cut(self, node_id, end):
        """As after a power failure, the transactions whose markers are cut off have not ended."""
        self.announce(node_id, range(end, NO_END))
        if self._site.is_standalone:
            self._cut_markers |= {one for one, at in self._clients.markers.items() if at >= end}

    # Checks

    def protect(self, folder):
        self._backups[folder] = digests(folder)

    def check_backups(self):
        for folder, before in self._backups.items():
            changed = {name for name, _ in before.items() ^ digests(folder).items()}
            assert not changed, f"the backup {folder} has changed: {sorted(changed)}"

    def check_served(self):
        """Check every replica, because each can become the leader."""
        owed = set().union(*self.held.values())
        for node_id in self._site.replicas:
            served = self._clients.consume(node_id, read_committed=False)
            visible = set(self._clients.consume(node_id, read_committed=True))
            where = f"broker {node_id}"
            assert served == sorted(set(served), key=lambda one: one.offset), f"{where} repeats offsets"
            assert not (wrong := set(served) - self._clients.written), f"{where} invents {_text(wrong)}"
            needed = self._without_superseded(owed, visible)
            assert not (lost := needed - set(served)), f"{where} has lost {_text(lost)}"
            hidden = {one for one in needed - visible - self._cut_markers if fate_of(one) != "aborted"}
            assert len(hidden) <= self._may_hide, f"{where} hides {_text(hidden)}"
            exposed = {one for one in visible if fate_of(one) == "aborted"}
            assert len(exposed) <= self._may_expose, f"{where} exposes {_text(exposed)}"

    def _without_superseded(self, owed, visible):
        """Leave out what compaction may remove: aborted records, tombstones, and a key's older records."""
        if "compacted" not in self._clients.features:
            return owed
        newest = defaultdict(int)
        for one in visible | {one for one in owed | self._visible if fate_of(one) != "aborted"}:
            newest[one.key] = max(newest[one.key], one.offset)
        return {
            one
            for one in owed
            if one.offset >= newest[one.key] and one.value is not None and fate_of(one) != "aborted"
        }


def _text(records):
    return [(one.offset, fate_of(one)) for one in sorted(records, key=lambda one: one.offset)]
