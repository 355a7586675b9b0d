"""One run of a backup, a history that is then lost, and restores, under applications that keep running.

A `Plan` has the main choices, and its seed makes the smaller ones. Neither fixes the timing. Clients keep
their default settings, except for the timers of groups: a restored group waits for members that have left.
DEFAULTS_SEED changes no default of the broker or of a driven client. The copiers keep their own settings.
"""

import itertools
import random
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass

from barnabas.protocol import messages as m
from barnabas.protocol.record_batch_builder import BatchBuilder
from barnabas.storage.backup_marks import MARK_FILES
from harness.broker import BarnabasBroker
from harness.ports import reserved_port
from harness.waiting import TIMEOUT_S
from harness.wire import Wire
from tests.backup.applications import ORDERS, PARTITIONS, Applications, Sent
from tests.backup.driven import LIBRARIES
from tests.backup.payments import FIELDS, PAYMENTS
from tests.backup.promises import Promises, Violation, committed_records, copies_in, error_table
from tests.backup.support import COMMAND

BROKER = {
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
    "share.coordinator.state.topic.num.partitions": "3",
    # franz-go discards the records of a fetch that is in flight when it is fenced, and they stay locked.
    "group.share.record.lock.duration.ms": "8000",
    "group.share.min.record.lock.duration.ms": "8000",
    **{
        f"group.{kind}.{bound}{timer}.ms": value
        for kind in ("consumer", "share")
        for bound in ("", "min.")
        for timer, value in (("session.timeout", "6000"), ("heartbeat.interval", "1000"))
    },
}
DEFAULT_BROKER = {"log.initial.task.delay.ms": "30000"}
"""Undoes the only override of the harness."""

TRUSTING_BROKER = (
    sys.executable,
    "-c",
    """
import runpy
from unittest import mock

with mock.patch("barnabas.replica.retry_check.has_other_records", return_value=False):
    runpy.run_module("barnabas", run_name="__main__")
""",
)
"""Takes every batch with stored sequences for a retry, so it drops records if it reissues a producer id."""

CLASSIC = {"session.timeout.ms": 6000, "heartbeat.interval.ms": 1000}
OTHER_RESET = {"java": "earliest", "librdkafka": "earliest", "franz-go": "latest", "sarama": "earliest"}
"""The `auto.offset.reset` that is not the library's default."""

PROTOCOLS = dict.fromkeys(LIBRARIES, ("classic", "consumer")) | {"sarama": ("classic",)}
DEFAULTS_SEED = 3

LOST_RESTARTS = (("kill",), (), ("stop",), ("kill", "kill"), (), ("stop", "kill"), ("kill", "kill", "kill"))
LOST_RECORDS = 1000
"""For each partition. The steady producers need about a minute for as many."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Restore:
    """Attributes:
    ending: how the broker before it ends: kill or stop.
    method: `barnabas restore` into an absent or an empty directory, or copy: `cp -a BACKUP/* DIR`.
    overtaking: when the logs grow past their lost ends: at once, before any client is back; later; or never.
    restarted_share: of the applications; each restarts during the outage or at some moment after it.
    killed: the libraries whose process is killed and restarted during the outage.
    newcomers_first: whether new producers send before the occasional ones that outlived the restore.
    """

    ending: str
    method: str
    overtaking: str
    restarted_share: float
    killed: tuple[str, ...]
    newcomers_first: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """`lost_restarts` has a kill or a stop for each restart of the broker in the lost history.

    Each takes a new block of producer ids, and a kill also raises the leader epochs.

    Attributes:
        has_planted_faults: the backup's marks are lost, so the broker cannot tell that it was restored, and
            it runs as TRUSTING_BROKER.
        patience_s: how long the groups get to catch up before a history is judged.
    """

    seed: int
    lost_restarts: tuple[str, ...]
    commit_interval_ms: int
    restores: tuple[Restore, ...]
    has_defaults: bool = False
    has_planted_faults: bool = False
    patience_s: float = TIMEOUT_S

    @classmethod
    def of(cls, seed):
        """Consecutive seeds take turns in the choices that matter most."""
        rng = random.Random(seed)
        restores = tuple(
            Restore(
                ending=rng.choice(["kill", "stop"]),
                method=("absent", "copy", "empty", "copy")[(seed + number) % 4],
                overtaking=("at once", "never", "later")[(seed + number) % 3],
                restarted_share=(0.5, 0, 1, 0, 0.3)[(seed + number) % 5],
                killed=tuple(library for library in LIBRARIES if rng.random() < 0.15),
                newcomers_first=rng.random() < 0.7,
            )
            for number in range(2 if seed % 4 == 2 else 1)
        )
        return cls(
            seed=seed,
            lost_restarts=LOST_RESTARTS[seed % len(LOST_RESTARTS)],
            commit_interval_ms=5000 if seed % 2 else 1000,
            restores=restores,
            has_defaults=seed == DEFAULTS_SEED,
        )


def violations_of(plan, folder):
    """Run a plan, print the errors that applications saw, and return the violations."""
    print(plan)
    rng = random.Random(plan.seed)
    program = TRUSTING_BROKER if plan.has_planted_faults else None
    with reserved_port() as registry_port:
        overrides = (DEFAULT_BROKER if plan.has_defaults else BROKER) | {
            "schema.registry.listener": f"127.0.0.1:{registry_port}"
        }
        with (
            BarnabasBroker(folder, overrides=overrides, program=program) as broker,
            closing(
                Applications(folder, broker.bootstrap, rng, has_defaults=plan.has_defaults)
            ) as applications,
        ):
            run = Run(plan, broker, applications, f"http://127.0.0.1:{registry_port}")
            run.start_applications()
            run.back_up()
            run.write_lost_history()
            for number, restore in enumerate(plan.restores, 1):
                run.restore(number, restore)
                if run.violations:
                    break
            return run.violations


class Run:
    def __init__(self, plan, broker, applications, registry_url):
        self.violations = []
        self.plan, self.broker, self.applications = plan, broker, applications
        self.registry_url = registry_url
        self.ledger = applications.ledger
        self.rng = random.Random(plan.seed)
        self.backup = broker.directory / "backup"
        self.backed_up_at = 0.0
        orders = list(itertools.permutations(FIELDS))
        self.field_orders = iter(self.rng.sample(orders, len(orders)))

    def producers(self):
        return [one for one in self.applications.all if one.role == "producer"]

    def occasional_producers(self):
        return [one for one in self.producers() if not one.is_steady]

    def groups(self):
        return {one.group: one.topic for one in self.applications.all if one.group}

    def add_producers(self, name, *, is_steady=False):
        """Add an idempotent and a transactional producer of each library, and one with a new schema."""
        added, add = [], self.applications.add
        for library in LIBRARIES:
            settings = {"enable.idempotence": "true"} if library == "librdkafka" else {}
            added.append(add(library, f"idempotent-{name}", "producer", settings, is_steady=is_steady))
            settings = {"transactional.id": f"{library}-{name}"}
            added.append(add(library, f"transactional-{name}", "producer", settings, is_steady=is_steady))
        settings = {"schema.registry.url": self.registry_url, "fields": ",".join(next(self.field_orders))}
        settings["enable.idempotence"] = "true"
        added.append(
            add("librdkafka", f"avro-{name}", "producer", settings, topic=PAYMENTS, is_steady=is_steady)
        )
        return added

    def group_settings(self, group):
        if self.plan.has_defaults:
            return {"group.id": group}
        return {"group.id": group, "auto.commit.interval.ms": self.plan.commit_interval_ms}

    def add_consumer(self, library, name, protocol, settings, topic=ORDERS):
        name = f"{protocol}-{name}"
        settings = settings | self.group_settings(f"{library}.{name}")
        if protocol != "classic":
            settings["group.protocol"] = protocol
        elif not self.plan.has_defaults:
            settings |= CLASSIC
        self.applications.add(library, name, "consumer", settings, topic=topic)

    def start_applications(self):
        with Wire(self.broker.port) as wire:
            for topic, partitions in PARTITIONS.items():
                wire.make_topic(topic, partitions)
            for copier in self.applications.copiers:
                wire.make_topic(copier.name, PARTITIONS[ORDERS])
                copier.start()
        for library in LIBRARIES:
            reset = OTHER_RESET[library]
            for protocol in PROTOCOLS[library]:
                self.add_consumer(library, "default", protocol, {})
                self.add_consumer(library, reset, protocol, {"auto.offset.reset": reset})
            if library == "sarama":  # it has no share groups, and does not detect truncation (KIP-320)
                continue
            settings = self.group_settings(f"{library}.assigned")
            self.applications.add(library, "assigned", "assigned", settings)
            self.applications.add(library, "share", "share", {"group.id": f"{library}.share"})
        self.add_consumer(
            "librdkafka", "avro", "classic", {"schema.registry.url": self.registry_url}, PAYMENTS
        )
        self.add_producers("steady", is_steady=True)
        self.add_producers("early")
        self.applications.is_producing = True
        self.send_rounds(self.occasional_producers(), 2)
        self.end_transactions(self.occasional_producers())
        # A group without offsets in the backup starts where `auto.offset.reset` says, as a new group does.
        self.wait_for_groups()
        self.send_rounds([one for one in self.occasional_producers() if self.rng.random() < 0.5], 1)

    def back_up(self):
        self.applications.note("backing up")
        self.backed_up_at = time.monotonic()
        self.call(*COMMAND, "backup", self.broker.data_dir, self.backup)

    def write_lost_history(self):
        self.end_transactions(self.occasional_producers())
        for ending in self.plan.lost_restarts:
            self.applications.note("restarting the broker")
            self.end_broker(ending)
            self.meanwhile(self.broker.start)
        self.send_rounds(self.add_producers("lost"), 1)
        self.end_transactions(self.occasional_producers())
        for application in list(self.applications.all):
            choice = self.rng.random()
            if choice < 0.2 and "lost" not in application.name:
                self.applications.restart(application)
            elif choice < 0.4 and application.role in ("consumer", "share"):
                name = application.name.partition(".")[2] + "-second"
                arguments = application.library, name, application.role, application.settings
                self.applications.add(*arguments, topic=application.topic)
        for library in LIBRARIES:
            protocol = self.rng.choice(PROTOCOLS[library])
            self.add_consumer(library, "lost", protocol, {"auto.offset.reset": "earliest"})
        self.append_to_orders([LOST_RECORDS] * PARTITIONS[ORDERS])
        self.wait_for_steady_producers()
        self.wait_for_groups()

    def restore(self, number, restore):
        # Transactions whose records are all acknowledged stay open until after the restore.
        self.applications.is_producing = True
        self.send_rounds(self.occasional_producers(), 1)
        self.applications.run_for(self.rng.uniform(0.2, 1))
        lost_ends = self.end_offsets()
        everything = self.applications.all + self.applications.copiers
        restarted = [one for one in everything if self.rng.random() < restore.restarted_share]
        self.rng.shuffle(restarted)
        self.applications.note("ending the history before restore", number)
        ended_at = time.monotonic()
        self.end_broker(restore.ending)
        self.replace_data_dir(number, restore.method)
        if self.plan.has_planted_faults:
            for name in MARK_FILES:
                (self.broker.data_dir / name).unlink(missing_ok=True)
        for library in restore.killed:
            self.applications.kill_and_restart(library)
        self.restart_some(restarted, 0.25)
        # Clients also need this time to report the last acknowledgements of the lost history.
        self.applications.run_for(self.rng.uniform(1.5, 2.5))

        self.applications.note("starting the restored broker")
        promises = Promises(ledger=self.ledger, backed_up_at=self.backed_up_at, restored_at=time.monotonic())
        if restore.overtaking == "at once":
            self.signal_clients(signal.SIGSTOP)
            self.broker.start()
            self.overtake(lost_ends)
            self.signal_clients(signal.SIGCONT)
        else:
            self.meanwhile(self.broker.start)
        try:
            self.write_new_history(number, restore, restarted, lost_ends)
        except StalledError as stalled:
            self.violations += [Violation("stalled", name, stalled.what) for name in stalled.names]
        self.judge(promises)
        print(f"Restore {number}: {len(promises.promised())} records promised;", end=" ")
        print(f"the logs ended at {lost_ends}, and now end at {self.end_offsets()}. Errors:")
        print(error_table(self.ledger, ended_at))

    def end_broker(self, ending):
        self.meanwhile(self.broker.kill if ending == "kill" else self.broker.stop)

    def replace_data_dir(self, number, method):
        data_dir = self.broker.data_dir
        data_dir.rename(data_dir.with_name(f"lost-{number}"))
        if method == "copy":
            data_dir.mkdir()
            self.call("cp", "-a", *self.backup.glob("[!.]*"), data_dir)
            return
        if method == "empty":
            data_dir.mkdir()
        self.call(*COMMAND, "restore", self.backup, data_dir)

    def write_new_history(self, number, restore, restarted, lost_ends):
        survivors = self.occasional_producers()
        newcomers = self.add_producers(f"new{number}")
        if restore.newcomers_first:
            self.send_rounds(newcomers, 4)
        self.restart_some(restarted, 0.3)
        self.end_transactions([one for one in survivors if self.rng.random() < 0.5])
        self.send_rounds(survivors, 1)
        self.restart_some(restarted, 0.5)
        if restore.overtaking == "later":
            self.overtake(lost_ends)
        self.send_rounds(survivors + newcomers, 2)
        self.end_transactions(survivors + newcomers)
        # Long enough for consumers to commit the positions that they had in the lost history.
        self.applications.run_for(self.plan.commit_interval_ms / 1000)
        self.restart_some(restarted, 1)
        self.wait_for_steady_producers()
        before = {one: one.successes for one in survivors + newcomers}
        for _ in range(3):  # a transaction may fail, and the next one may find its producer fenced
            lagging = [one for one, successes in before.items() if one.successes == successes]
            self.send_rounds(lagging, 1)
            self.end_transactions(lagging)
        self.wait_for("a success", before, lambda one: one.successes > before[one])

    def judge(self, promises):
        """Stop producing, give the groups time to catch up, and check the history."""
        self.applications.note("judging")
        self.applications.is_producing = False
        if not self.violations:
            try:
                self.end_transactions(self.producers())
            except StalledError as stalled:
                self.violations += [Violation("stalled", name, stalled.what) for name in stalled.names]
        with Wire(self.broker.port) as wire:
            stored = committed_records(wire)
        groups = self.groups()

        def miscopied():
            with Wire(self.broker.port) as wire:
                for copier in self.applications.copiers:
                    yield from promises.miscopied(copier.name, copies_in(wire, copier.name), stored)

        def has_caught_up():
            return not promises.undelivered(groups, stored) and all(
                one.kind != "skipped" for one in miscopied()
            )

        self.applications.run_until(has_caught_up, self.plan.patience_s, pause_s=0.3)
        with Wire(self.broker.port) as wire:
            stored = committed_records(wire)
        self.violations += promises.violations(groups, stored, self.registry_url)
        self.violations += miscopied()

    def restart_some(self, waiting, share):
        """Restart the first applications of `waiting`, and remove them from it."""
        for _ in range(round(len(waiting) * share)):
            self.applications.restart(waiting.pop(0))
            self.applications.run_for(self.rng.uniform(0, 0.1))

    def send_rounds(self, producers, rounds):
        """Send batches of one record, so that the sequences of different producers are alike."""
        for _ in range(rounds):
            waiting = set(producers)

            def has_sent(producer, waiting=waiting):
                if producer in waiting and producer.is_idle:
                    waiting.remove(producer)
                    for partition in range(PARTITIONS[producer.topic]):
                        self.applications.send(producer, partition)
                return producer not in waiting and producer.is_idle

            self.wait_for("the outcome of a record", producers, has_sent)

    def end_transactions(self, producers):
        def has_ended(producer):
            self.applications.end_transaction(producer, "commit")
            return producer.is_idle and not producer.transaction

        self.wait_for("the end of a transaction", producers, has_ended)

    def wait_for_steady_producers(self):
        before = {one: one.successes for one in self.producers() if one.is_steady}
        self.wait_for("two successes", before, lambda one: one.successes >= before[one] + 2)

    def wait_for_groups(self):
        """Wait until each group has read and committed something new in each partition."""
        ends = {topic: self.end_offsets(topic) for topic in PARTITIONS}
        older = set(self.ledger.sent)

        def has_committed(group, topic):
            committed = self.committed_offsets(group, topic)
            return all(offset > end for offset, end in zip(committed, ends[topic], strict=True))

        def has_advanced(consumer):
            new_keys = self.ledger.read[consumer.group].keys() - older
            if len({self.ledger.sent[key].partition for key in new_keys}) < PARTITIONS[consumer.topic]:
                return False
            has_no_offsets = consumer.role == "share" or consumer.name == "franz-go.assigned"
            return has_no_offsets or has_committed(consumer.group, consumer.topic)

        self.wait_for("a commit", [one for one in self.applications.all if one.group], has_advanced)
        self.wait_for("a copy", self.applications.copiers, lambda one: has_committed(one.name, ORDERS))

    def wait_for(self, what, applications, is_done):
        """Wait until `is_done` has held once for each application. Raises StalledError."""
        waiting = list(applications)

        def are_done():
            waiting[:] = [one for one in waiting if not is_done(one)]
            return not waiting

        if not self.applications.run_until(are_done, TIMEOUT_S):
            raise StalledError(f"waiting for {what}", [one.client for one in waiting])

    def meanwhile(self, function):
        """Call a function that blocks, and keep the applications running."""
        with ThreadPoolExecutor(1) as pool:
            future = pool.submit(function)
            self.applications.run_until(future.done, TIMEOUT_S)
            return future.result()

    def call(self, *command):
        done = self.meanwhile(lambda: subprocess.run(command, capture_output=True, text=True, check=False))
        assert done.returncode == 0, done

    def signal_clients(self, number):
        for program in (*self.applications.hosts.values(), *self.applications.copiers):
            program.process.send_signal(number)

    def overtake(self, lost_ends):
        ends = self.end_offsets()
        self.append_to_orders([max(lost - end, 0) + 100 for lost, end in zip(lost_ends, ends, strict=True)])

    def append_to_orders(self, counts):
        """Append a batch to each partition, without a producer id."""
        with Wire(self.broker.port) as wire:
            for partition, count in enumerate(counts):
                keys = [f"wire:{len(self.ledger.sent) + index}" for index in range(count)]
                builder = BatchBuilder()
                for key in keys:
                    builder.append(timestamp=time.time_ns() // 10**6, key=key.encode(), value=key.encode())
                produced = wire.produce(ORDERS, builder.build(), partition)
                assert produced.error_code == 0, produced
                for offset, key in enumerate(keys, produced.base_offset):
                    self.ledger.sent[key] = Sent(
                        topic=ORDERS, partition=partition, acknowledged_at=time.monotonic(), offset=offset
                    )

    def end_offsets(self, topic=ORDERS):
        with Wire(self.broker.port) as wire:
            return [wire.end_offset(topic, partition) for partition in range(PARTITIONS[topic])]

    def committed_offsets(self, group, topic):
        """Return an offset for each partition; -1 without one, or while the coordinator loads."""
        partitions = list(range(PARTITIONS[topic]))
        requested = m.OffsetFetchRequestOffsetFetchRequestTopic(name=topic, partition_indexes=partitions)
        with Wire(self.broker.port) as wire:
            response = wire.ask(m.OffsetFetchRequest(group_id=group, topics=[requested]), 7)
        found = {one.partition_index: one.committed_offset for t in response.topics for one in t.partitions}
        return [found.get(partition, -1) for partition in partitions]


class StalledError(AssertionError):
    """Clients made no progress, although the broker ran."""

    def __init__(self, what, names):
        super().__init__(f"{what}: {names}")
        self.what, self.names = what, names
