"""An operator who does only what the broker's last message, a command or docs/guides/repair.md says.

Where the guide offers a choice, the seed makes it.
"""

import re
import shlex
import shutil

from barnabas.server.broker import StartError
from tests.damage.campaign.commands import REFUSED
from tests.damage.campaign.site import PARTITION

ROUNDS_MAX = 8
LOSSLESS, DROP = ("--repair", "lossless"), ("--repair", "drop-batches", "--partition", PARTITION)


def _offers_trust(outcome):
    return "cannot be taken" in outcome.text and "--trust-copy" in outcome.text


class Operator:
    """`backup` is None if there is none."""

    def __init__(self, site, clients, ledger, commands, *, backup, chance):
        self._site, self._clients, self._ledger, self._commands = site, clients, ledger, commands
        self._backup, self._chance = backup, chance
        self._tried = set()
        self._remote_url, self._is_tier_in_doubt = ("--remote-url", site.store.as_uri()), False

    def _is_new(self, *step):
        is_new = step not in self._tried
        self._tried.add(step)
        return is_new

    def check_first(self, node_id):
        """Run `doctor` before the broker has seen the accident."""
        if self._commands.doctor(node_id).exit_code or self._chance.random() < 0.5:
            self._repair(node_id)

    def recover(self):
        """Start the brokers and follow the advice, until no replica is damaged."""
        site = self._site
        for _ in range(ROUNDS_MAX):
            self._start_brokers()
            site.settle()
            damaged = [one for one in site.replicas if site.is_damaged(one)]
            if site.is_standalone:
                assert not (damaged and self._commands.called_sound), "the last command's exit code was 0"
            if not damaged:
                if not self._follow_warning():
                    return
                continue
            advised = [one for one in damaged if "`" in self._ledger.messages.get(one, "")]
            self._follow(self._chance.choice(advised or damaged))
        raise AssertionError(f"the advice has not helped in {ROUNDS_MAX} rounds")

    def _start_brokers(self):
        """A broker that has lost its replica's files refuses to start before the other replicas."""
        site, refusing = self._site, []
        for node_id in sorted({1, 2, 3} - set(site.brokers)):
            try:
                site.start(node_id)
            except StartError as error:
                site.story.append(f"broker {node_id} refuses to start: {error}")
                if "start the other replicas first" not in str(error):
                    raise
                refusing.append(node_id)
        for node_id in refusing:
            site.run_for(2000)
            site.start(node_id)

    def _follow_warning(self):
        """Deal with a loss that leaves the log online. Return whether there was one."""
        site, ledger = self._site, self._ledger
        if ledger.is_stuck:
            site.story.append("$ barnabas cluster recover --execute")
            site.recover()
            ledger.is_stuck = False
            return True
        for node_id in sorted(ledger.below_start):
            self._doctor(node_id, *LOSSLESS, *self._remote_url)
            return True
        for node_id in sorted(ledger.in_neither_tier):
            self._is_tier_in_doubt = True
            if not (self._backup and self._is_new("tier", node_id) and self._use_backup(node_id)):
                self._use_other_replicas(node_id)
            return True
        for node_id in sorted(ledger.gone):
            if self._is_new("gone", node_id):
                if site.is_standalone and self._backup:
                    self._take_from(1, self._backup.folder / PARTITION, LOSSLESS)
                if len(ledger.gone) < len(site.replicas):
                    self._set_aside(node_id, f"{PARTITION}.{node_id:032x}-stray")
                else:  # no replica is intact
                    ledger.give_up(
                        {one for one in self._clients.written if one.offset in ledger.gone[node_id]}
                    )
                return True
        return False

    def _doctor(self, node_id, *options, **keywords):
        """Run `doctor`, and repeat it as a refusal about the remote tier says."""
        outcome = self._commands.doctor(node_id, *options, **keywords)
        is_refused = outcome.exit_code == REFUSED
        if is_refused and "repeat this command with --remote-url" in outcome.text:
            assert "--remote-url" not in options, f"it asks for an option that it has: {outcome.text}"
            return self._doctor(node_id, *options, *self._remote_url, **keywords)
        if is_refused and (
            named := re.search(r"without --remote-url, and with (--offsets .*)", outcome.text)
        ):
            others = [word for word in options if word not in self._remote_url]
            return self._doctor(node_id, *others, *named[1].split())
        return outcome

    def _follow(self, node_id):
        message = self._ledger.messages.get(node_id)
        assert message, f"broker {node_id} has logged no advice"
        if self._backup and self._is_new("backup", node_id) and self._use_backup(node_id):
            return
        if command := re.search("`(.*?)`", message):
            self._run_logged(node_id, shlex.split(command[1]), message)
        elif stray := re.search(r"Copying a replica again.* (\S+-stray)", message):
            self._copy_again(node_id, stray[1])
        elif "the remote tier may have them" in message:
            self._use_remote_tier(node_id)
        else:
            assert "A damaged replica" in message, f"the advice has run out: {message}"
            self._use_other_replicas(node_id)

    def _run_logged(self, node_id, words, message):
        assert words[:3] == ["barnabas", "doctor", str(self._site.data(node_id))], words
        options = words[3:]
        if offline := re.search(r"broker (\d+) is offline too", message):
            if not self._is_new("replica", node_id, int(offline[1])):
                self._use_other_replicas(node_id)
                return
            copy = self._copy_of(int(offline[1])).parent
            options = [word.replace("COPY", str(copy)) for word in options]
        outcome = self._commands.doctor(node_id, *options)
        assert outcome.exit_code != REFUSED or offline, f"the logged command is refused: {outcome.text}"
        if outcome.exit_code and self._site.is_standalone:
            self._deal_with_findings()

    def _repair(self, node_id):
        if self._backup and self._chance.random() < 0.6 and self._is_new("backup", node_id):
            self._use_backup(node_id)
        elif self._doctor(node_id, *LOSSLESS).exit_code and self._site.is_standalone:
            self._deal_with_findings()

    def _deal_with_findings(self):
        """The rows "Doctor findings are left", for a standalone broker."""
        if self._backup and self._is_new("backup", 1) and self._use_backup(1):
            return
        if self._doctor(1).exit_code:
            outcome = self._doctor(1, *DROP)
            assert outcome.exit_code == 0, f"the advice has run out: {outcome.text}"

    def _use_backup(self, node_id):
        """Return whether no finding is left."""
        commands, copy = self._commands, self._backup.folder / PARTITION
        way = self._chance.choice(["batches", "batches", "partition", "broker"])
        if self._site.is_standalone and way == "broker" and commands.restore(self._backup).exit_code == 0:
            return True
        if self._site.is_standalone and way == "partition":
            outcome = self._doctor(1, "--restore", copy, backup=self._backup)
            if outcome.exit_code != REFUSED:
                return outcome.exit_code == 0
            assert "use --copy-from" in outcome.text, f"a refusal without advice: {outcome.text}"
        if self._take_from(node_id, copy, LOSSLESS) == 0:
            return True
        return self._site.is_standalone and self._take_from(1, copy, DROP) == 0

    def _take_from(self, node_id, copy, mode):
        with_tier = self._remote_url if self._is_tier_in_doubt else ()
        options = (*mode, "--copy-from", copy, *with_tier)
        outcome = self._doctor(node_id, *options)
        if _offers_trust(outcome) and self._chance.random() < 0.5:
            outcome = self._doctor(node_id, *options, "--trust-copy")
            assert not _offers_trust(outcome), f"it asks for an option that it has: {outcome.text}"
        if outcome.exit_code == REFUSED and not self._lacks_topic_id(node_id, outcome):
            assert "without --copy-from" in outcome.text, f"a refusal without advice: {outcome.text}"
        return outcome.exit_code

    def _lacks_topic_id(self, node_id, outcome):
        """In a cluster, only the partition's directory tells `doctor` which topic a copy must belong to."""
        has_id = (self._site.log(node_id) / "partition.metadata").exists()
        return not (self._site.is_standalone or has_id) and "is not known to be this" in outcome.text

    def _copy_of(self, node_id):
        self._site.stop(node_id)
        copy = self._site.folder / f"copy-{len(list(self._site.folder.iterdir()))}" / PARTITION
        shutil.copytree(self._site.log(node_id), copy)
        self._ledger.protect(copy)
        return copy

    def _copy_again(self, node_id, stray):
        """The section "Copying a replica again"."""
        leader = self._clients.leader()
        if leader not in (node_id, -1) and self._is_new("check", leader):
            self._commands.doctor(leader)
            return
        self._set_aside(node_id, stray)

    def _set_aside(self, node_id, stray):
        site = self._site
        site.stop(node_id)
        site.story.append(f"$ mv {site.log(node_id)} {stray}")
        site.log(node_id).rename(site.data(node_id) / stray)

    def _use_other_replicas(self, node_id):
        """Take what each other replica has. Give up offsets only once all have been asked."""
        others = [one for one in self._site.replicas if one != node_id]
        for other in others:
            is_new = self._is_new("replica", node_id, other)
            if is_new and self._take_from(node_id, self._copy_of(other), LOSSLESS) == 0:
                return
        if not others or self._take_from(node_id, self._copy_of(others[0]), DROP) == REFUSED:
            self._doctor(node_id, *DROP, *(self._remote_url if self._is_tier_in_doubt else ()))

    def _use_remote_tier(self, node_id):
        """Have the damaged segment deleted. For an offline log, give `doctor` the tier."""
        if self._is_new("local retention"):
            self._start_brokers()
            self._site.story.append("local.retention.bytes=1")
            self._clients.configure("local.retention.bytes", 1)
            return
        self._is_tier_in_doubt = True
        if self._doctor(node_id, *LOSSLESS, *self._remote_url).exit_code:
            self._use_other_replicas(node_id)
