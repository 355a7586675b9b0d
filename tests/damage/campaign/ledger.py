"""Keeps account of the records that must be served, and of the backups that must not change.

A record is owed while some place holds it intact: a replica, the remote tier, or a copy that the operator has
named. An accident ends a claim by destroying the bytes. An announcement ends only the claim on its own
broker, so it does not excuse the loss of a record that another place has. That takes a command which has
refused that place's records and said why, before the operator gives them up. Nothing but
retention, a purge or the restore of the whole broker ends the claim on an uploaded record.

Other records must not be served: those that were purged, and the values of a deleted key.
"""

import re
from collections import defaultdict

from tests.damage.campaign.clients import EARLIEST, fate_of
from tests.damage.campaign.segments import digests, records_in
from tests.damage.campaign.site import PARTITION
from tests.damage.campaign.store import StoreWatch

COPY, REMOTE = "copy", "remote"
NO_END = 2**63

_TRUNCATED = re.compile(rf"{PARTITION}: .*the log ends at offset (\d+).* are truncated")
_UNSYNCED = re.compile(rf"{PARTITION}: .*offsets (\d+) to \d+ were not synced and are lost")
_GONE = re.compile(rf".*/{PARTITION}: the segments with offsets (\d+) to (\d+) are gone")
_IN_NEITHER_TIER = re.compile(rf"{PARTITION}: tiered storage will retry: .* are not local")
_QUARANTINED = re.compile(rf"{PARTITION}: \d+ segments were put before its log start offset (\d+)")
_BELOW_START = "are in the remote tier, but below the log start offset"


class Ledger:
    """Call `open` before the first accident.

    Attributes:
        held: by place, the records that are owed because of it.
        messages: by broker, its last message about damage to the partition.
        gone: by broker, the offsets of a segment that it has only warned about.
        in_neither_tier: the brokers that have logged such offsets since their startup.
        below_start: the brokers that have warned of uploaded records below their log start offset.
        is_stuck: a follower has asked for `cluster recover`.
        refused: the records that a command has refused to take.
    """

    def __init__(self, site, clients):
        self._site, self._clients = site, clients
        self.held, self.messages = defaultdict(set), {}
        self.gone, self.in_neither_tier, self.refused = {}, set(), set()
        self.below_start, self.is_stuck = set(), False
        self._store = StoreWatch(site, clients)
        self._purged, self._may_return = set(), set()
        self._undone, self._lost_tombstones = set(), set()
        self._trusted, self._given_up = [], set()
        self._start = 0
        self._visible = set()
        self._may_hide, self._may_expose = 0, 0
        self._cut_markers, self._lost_markers = set(), set()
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
        return self._owed_of(records_in(folder))

    def _owed_of(self, records):
        found = (records & self._clients.written) - self._purged
        return {one for one in found if one.offset >= self._start and fate_of(one) != "unreplicated"}

    def accident(self, node_id, change):
        """Call `change`, and account for the records that it destroys or puts back."""
        self.check_store()
        before = self.intact(self._site.log(node_id))
        self._site.story.append(f"broker {node_id}: {change()}")
        after = self.intact(self._site.log(node_id))
        self.held[node_id] = (self.held[node_id] & after) | (after - before)

    def acknowledged(self, records):
        self.held["producer"] |= records

    def named(self, copy):
        """Owe a copy's records. It cannot undo the operator's decision to give some up."""
        self.held[COPY] |= self.intact(copy) - self._given_up

    def purge(self, offset):
        self._site.story.append(f"the records before offset {offset} are purged")
        self.check_store()
        self._clients.purge(offset)
        self._store.purged(offset)
        self._purged |= {one for one in self._clients.written if one.offset < offset}
        for held in self.held.values():
            held -= self._purged

    def went_back(self, backup):
        """A standalone broker's log is a backup's now, which knows of no later tombstone or purge."""
        self._undone |= set(self._clients.history[backup.written :])
        self._may_return |= {one for one in backup.records if one.offset >= backup.start}

    def restored(self, backup, start, *, is_whole_broker):
        """Owe a backup's records instead of the log's. A whole broker also forgets the later uploads."""
        remote = self.held[REMOTE]
        if is_whole_broker:
            remote = {one for one in remote if one.offset < backup.end}
            self._store.forget_purges()
            self._purged = {one for one in self._purged if one.offset < backup.start}
        purged = set() if is_whole_broker or not self._site.has_store else self._purged
        self.went_back(backup)
        self.held.clear()
        self.held[1] = {one for one in backup.records - purged if one.offset >= start}
        self.held[REMOTE] = remote
        self._start, self._visible = min(start, self._start), set()

    def trusted(self, offsets):
        """The operator has accepted that deleted keys and aborted records return with these offsets."""
        self._trusted.append(offsets)

    def _is_trusted(self, offset):
        return any(offset in offsets for offsets in self._trusted)

    # Announcements

    def announce(self, node_id, offsets, *, hidden=0, exposed=0):
        self.held[node_id] = {one for one in self.held[node_id] if one.offset not in offsets}
        self.give_up({one for one in self.refused if one.offset in offsets})
        self._announce_tombstones(offsets)
        self._lost_markers |= {one for one, at in self._clients.markers.items() if at in offsets}
        self._may_hide += hidden
        self._may_expose += exposed

    def _announce_tombstones(self, offsets):
        tombstones = (one for one in self._clients.written if one.value is None)
        self._lost_tombstones |= {one for one in tombstones if one.offset in offsets}

    def give_up(self, records):
        self._given_up |= records
        for place, held in self.held.items():
            if place != REMOTE:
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
            self._announce_tombstones(self.gone[node_id])
        if "run `barnabas cluster recover`" in text:
            self.is_stuck = True
        if _BELOW_START in text:
            self.below_start.add(node_id)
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

    def check_store(self):
        """Check the objects, and owe the records that were uploaded since the last check."""
        self.held[REMOTE] |= self._owed_of(self._store.check())

    def check_purges_are_finished(self):
        self._store.check_purged_are_gone()

    def check_served(self):
        """Check every replica, because each can become the leader."""
        self.check_store()
        owed = set().union(*self.held.values())
        for node_id in self._site.replicas:
            served = self._clients.consume(node_id, read_committed=False)
            visible = set(self._clients.consume(node_id, read_committed=True))
            where = f"broker {node_id}"
            assert served == sorted(set(served), key=lambda one: one.offset), f"{where} repeats offsets"
            assert not (wrong := set(served) - self._clients.written), f"{where} invents {_text(wrong)}"
            purged = (self._purged - self._may_return) & set(served)
            assert not purged, f"{where} serves the purged {_text(purged)}"
            needed = self._without_superseded(owed, visible)
            lost = needed - set(served)
            if "compacted" in self._clients.features:
                # Compaction removes what a lost marker has left aborted. That counts as hidden.
                lost -= self._lost_markers
            assert not lost, f"{where} has lost {_text(lost)}"
            hidden = {one for one in needed - visible - self._cut_markers if fate_of(one) != "aborted"}
            assert len(hidden) <= self._may_hide, f"{where} hides {_text(hidden)}"
            exposed = {
                one for one in visible if fate_of(one) == "aborted" and not self._is_trusted(one.offset)
            }
            assert len(exposed) <= self._may_expose, f"{where} exposes {_text(exposed)}"
        self.check_deleted_keys()

    def check_deleted_keys(self):
        """Replay each replica as a consumer does who builds a table."""
        owed = set().union(*self.held.values())
        tombstones = self._clients.tombstones(self._undone)
        for node_id in self._site.replicas if tombstones else ():
            table = {one.key: one for one in self._clients.consume(node_id, read_committed=True)}
            for key, tombstone in tombstones.items():
                live = table.get(key)
                if live is None or live.value is None or fate_of(live) == "aborted":
                    continue  # check_served counts the aborted ones
                is_announced = tombstone in self._lost_tombstones and tombstone not in owed
                is_accepted = self._is_trusted(live.offset) or self._is_trusted(tombstone.offset)
                assert is_announced or is_accepted, (
                    f"broker {node_id} brings back the deleted key {key} of offset {live.offset}, "
                    f"whose tombstone had offset {tombstone.offset}"
                )

    def _without_superseded(self, owed, visible):
        """Leave out what compaction may remove: aborted records, tombstones, and a key's older records."""
        if "compacted" not in self._clients.features:
            return owed
        newest = defaultdict(int)
        committed = {one for one in owed | self._visible if fate_of(one) != "aborted"}
        for one in visible | committed | set(self._clients.tombstones(self._undone).values()):
            newest[one.key] = max(newest[one.key], one.offset)
        return {
            one
            for one in owed
            if one.offset >= newest[one.key] and one.value is not None and fate_of(one) != "aborted"
        }


def _text(records):
    return [(one.offset, fate_of(one)) for one in sorted(records, key=lambda one: one.offset)]
