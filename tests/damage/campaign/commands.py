"""Runs `doctor` and `restore`, enters what they announce in the ledger, and checks what they claim."""

import json
import re
from pathlib import Path
from typing import NamedTuple

from tests.damage.campaign.ledger import NO_END
from tests.damage.campaign.segments import batches_in, corrupt_bytes, digests, records_in
from tests.damage.campaign.site import PARTITION

REFUSED = 2


class Backup(NamedTuple):
    """A copy of a broker's directory, with what its partition had before any accident.

    Attributes:
        written: how many records the clients had written.
    """

    folder: Path
    records: set
    start: int
    end: int
    written: int


class Outcome(NamedTuple):
    """`findings` has the kinds of the doctor findings."""

    exit_code: int
    text: str
    findings: frozenset = frozenset()


class Commands:
    """Each command stops its broker first.

    Attributes:
        called_sound: the brokers for which the last command has exited with 0.
        has_put_back: the hold on expiry must apply.
    """

    def __init__(self, site, ledger):
        self._site, self._ledger = site, ledger
        self.called_sound, self.has_put_back = set(), False

    def _run(self, node_id, *words):
        site = self._site
        site.stop(node_id)
        self._ledger.check_store()
        objects = digests(site.store)
        result = site.command(*words, "--output", "json")
        assert digests(site.store) == objects, "a command has changed the store"
        lines = [json.loads(line) for line in result.stdout.splitlines()] if words[0] == "doctor" else []
        site.story += [f"  {_summary(line)}" for line in lines if PARTITION in str(line.get("file"))]
        site.story += [f"  {line}" for line in result.stderr.splitlines()]
        self.called_sound.discard(node_id)
        self._ledger.in_neither_tier.discard(node_id)
        self._ledger.below_start.discard(node_id)
        if result.exit_code == 0:
            self.called_sound.add(node_id)
        self._ledger.check_backups()
        return result, lines

    def doctor(self, node_id, *options, backup=None):
        """Run `doctor` with these options. `backup` is the one that `--restore` names."""
        site, log = self._site, self._site.log(node_id)
        site.stop(node_id)
        before, earlier = records_in(log), set(site.data(node_id).parent.iterdir())
        files = digests(log)
        copy = Path(options[options.index("--copy-from") + 1]) if "--copy-from" in options else None
        result, lines = self._run(node_id, "doctor", site.data(node_id), "-j", "1", *options)
        for folder in set(site.data(node_id).parent.iterdir()) - earlier:
            self._ledger.protect(folder)
        done = [line["done"] for line in lines if line["kind"] == "repair"]
        text = "\n".join([result.stderr, *done])
        for source in re.findall(r"(.*): its records from offset \d+ on cannot be taken", result.stderr):
            if "remote tier" not in source:
                self._ledger.refused |= records_in(copy)
        if result.exit_code == REFUSED or not {"--repair", "--restore"}.intersection(options):
            assert digests(log) == files, "a check or a refusal has changed the log"
        elif backup is not None:
            claim = re.search(r"restored from .* offsets? (\d+) (?:to|past its end at) (-?\d+)", text)
            assert int(claim[2]) + 1 == backup.end, f"the backup ended at {backup.end}: {claim[0]}"
            kept = set().union(*map(records_in, site.data(1).glob(f"{PARTITION}.*-stray")))
            assert before <= kept, "the replaced log is not kept"
            self._restored(backup, int(claim[1]), text, is_whole_broker=False)
        else:
            self._announce(node_id, lines, may_drop="drop-batches" in options)
            self._check_taken(log, copy, text, is_trusted="--trust-copy" in options)
            if copy is not None and not any(_refuses(line, copy) for line in lines):
                self._ledger.named(copy)
        if result.exit_code == 0 and not any(_is_torn_end(line) for line in lines):
            assert not corrupt_bytes(log), "the exit code is 0, but a segment is corrupt"
        findings = frozenset(line["what"] for line in lines if line["kind"] == "finding")
        return Outcome(result.exit_code, text, findings)

    def restore(self, backup):
        data = self._site.data(1)
        self._site.stop(1)
        before = records_in(self._site.log(1))
        result, _ = self._run(1, "restore", backup.folder, data, "--quiet")
        if result.exit_code == 0:
            restored = json.loads(result.stdout)
            (replaced,) = restored["replaced"]
            assert before <= records_in(Path(replaced) / PARTITION), "the replaced log is not kept"
            self._restored(backup, backup.start, str(restored["warnings"]), is_whole_broker=True)
        else:
            assert records_in(self._site.log(1)) == before, "a failed restore has changed the log"
        return Outcome(result.exit_code, result.stderr)

    def _restored(self, backup, start, text, *, is_whole_broker):
        """Only records that the backup itself has lost may be absent, and only if the command names them."""
        lost = backup.records - records_in(backup.folder / PARTITION)
        for first, last in re.findall(r"segments with offsets (\d+) to (\d+) are gone", text):
            named = {one for one in lost if int(first) <= one.offset <= int(last)}
            backup = backup._replace(records=backup.records - named)
        lacking = {
            one.offset for one in backup.records - records_in(self._site.log(1)) if one.offset >= start
        }
        assert not lacking, f"the restored log lacks the offsets {sorted(lacking)}"
        self._ledger.restored(backup, start, is_whole_broker=is_whole_broker)
        self.has_put_back = True

    def _announce(self, node_id, lines, *, may_drop):
        """Only a torn end may cost records in a lossless repair."""
        for line in lines:
            if found := re.match(r"segments before offset (\d+) quarantined", line.get("done", "")):
                self._ledger.announce(node_id, range(int(found[1])))
        for line in filter(_is_loss, lines):
            loss = line["loss"]
            if _is_torn_end(line) and not any("taken from the copy" in one.get("done", "") for one in lines):
                self._ledger.announce_cut(node_id, line["offset"])
            elif may_drop:
                hidden, exposed = loss.get("hidden_records", 0), loss.get("exposed_records", 0)
                self._ledger.announce(node_id, _offsets(loss), hidden=hidden, exposed=exposed)

    def _check_taken(self, log, copy, text, *, is_trusted):
        claims = re.findall(r"offsets (\d+) to (\d+) taken from the copy(?: \(records: (\d+)\))?", text)
        for first, last, count in claims:
            claimed = range(int(first), int(last) + 1)
            batches = [one for one in batches_in(log) if one.offsets.start in claimed]
            found = range(batches[0].offsets.start, batches[-1].offsets.stop) if batches else None
            assert found == claimed, f"it claims to have taken {claimed}, and the log has {found}"
            records = {record for batch in batches for record in batch.records}
            assert not count or len(records) == int(count), f"{claimed} has {len(records)} records"
            if copy is not None:
                lacking = {one.offset for one in records_in(copy) - records if one.offset in claimed}
                assert not lacking, f"it claims to have taken {claimed}, without {sorted(lacking)}"
            if is_trusted:
                self._ledger.trusted(claimed)
            self.has_put_back = True


def _refuses(line, copy):
    return line["kind"] == "repair" and line["file"] == str(copy) and "cannot be taken" in line["done"]


def _is_loss(line):
    return line["kind"] == "finding" and PARTITION in line["file"] and line["loss"]["records"]


def _is_torn_end(line):
    is_finding = line["kind"] == "finding" and PARTITION in line["file"]
    return is_finding and line["severity"] == "note" and line["repair"] in ("cut", "drop")


def _offsets(loss):
    return range(loss["first_offset"], NO_END if loss["records"] < 0 else loss["last_offset"] + 1)


def _summary(line):
    name = Path(line["file"]).name.lstrip("0")
    if line["kind"] == "repair":
        return f"{name}: {line['done']}"
    loss = list(line["loss"].values()) if line["loss"]["records"] else ""
    return f"{line['severity']} {line['what']} {name}: {line['cause']} {loss}"
