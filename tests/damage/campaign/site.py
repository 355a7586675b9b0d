"""Simulated brokers on real directories, so that commands work on the same files and hard links are real.

Time and the network are simulated, and the controller's disk is in memory. Nothing is synced, because no
accident here is a power failure.
"""

import logging
import os
from contextlib import ExitStack
from functools import partial
from unittest import mock

from click.testing import CliRunner

from barnabas.cli.root import root
from barnabas.config.settings import load_settings
from barnabas.server.broker import Broker
from barnabas.system.disk import OsDisk, OsFile
from tests.cluster.simulator import CONTROLLER, ClusterSimulator, Loop, Threads
from tests.damage.world import SETTINGS
from tests.support.seeded_entropy import SeededEntropy

TOPIC, PARTITION = "orders", "orders-0"
HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS

_SETTINGS = SETTINGS | {
    "log.retention.check.interval.ms": 500,
    "log.segment.delete.delay.ms": 0,
    "log.dir.reserved.bytes": 0,
    "num.recovery.threads.per.data.dir": 1,
    "remote.log.manager.task.interval.ms": 400,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 10_000,
}


def _succeed(*_):
    return True


class RealDisk(OsDisk):
    """The real file system, with modification times from the simulated clock, which is in the past."""

    def __init__(self, clock):
        super().__init__()
        self._clock, self._files = clock, []

    def _track(self, file):
        if file is not None:
            self._files.append(file)
        return file

    def open(self, path, **options):
        return self._track(super().open(path, **options))

    def open_readonly(self, path):
        return self._track(super().open_readonly(path))

    def lock(self, path):
        return self._track(super().lock(path))

    def mtime_ms(self, path):
        if super().mtime_ms(path) > self._clock.wall_ms():
            self.set_mtime_ms(path, self._clock.wall_ms())
        return super().mtime_ms(path)

    def space(self, _path):
        return 1 << 40, 1 << 39

    def crash(self, *_, **__):
        """Close what a dead process had open."""
        while self._files:
            self._files.pop().close()


class _Journal(logging.Handler):
    def __init__(self, site):
        super().__init__(logging.INFO)
        self._site = site

    def emit(self, record):
        self._site.on_message(self._site.running, record.getMessage())


class Site(ClusterSimulator):
    """A standalone broker or a cluster of three, in `folder`.

    Attributes:
        replicas: the brokers that have the partition.
        on_message: called with a broker's id and each message that it logs.
        story: the accidents, messages and commands so far, for the report of a failure.
    """

    def __init__(self, seed, folder, replicas, *, has_store=False):
        self.folder, self.replicas, self.store = folder, replicas, folder / "store"
        self.is_standalone, self.has_store = len(replicas) == 1, has_store
        self.store.mkdir()
        store = {"remote.log.storage.system.enable": "true", "remote.log.storage.url": self.store.as_uri()}
        super().__init__(seed, **_SETTINGS, **(store if has_store else {}))
        self.running, self.on_message, self.story = None, lambda *_: None, []

    def __enter__(self):
        turn, logger = Loop.turn, logging.getLogger("barnabas")

        def attributed_turn(loop):
            outer, self.running = self.running, loop.node_id
            turn(loop)
            self.running = outer

        with ExitStack() as patches:
            patches.enter_context(mock.patch.object(Loop, "turn", attributed_turn))
            patches.enter_context(mock.patch("barnabas.server.tiering.WorkerPool", Threads))
            patches.enter_context(mock.patch.object(OsFile, "sync_volume", _succeed))
            patches.enter_context(mock.patch.object(Broker, "_listen_locally", _succeed))
            patches.enter_context(mock.patch.object(Loop, "hold_connections", _succeed, create=True))
            for name in {"fsync", "fdatasync"}.intersection(dir(os)):
                patches.enter_context(mock.patch.object(os, name, _succeed))
            patches.callback(lambda: [disk.crash(self.random) for disk in self.disks.values()])
            super().__enter__()
            logger.addHandler(_Journal(self))
            self.push(patches.pop_all())
        return self

    def data(self, node_id):
        return self.folder / f"broker-{node_id}" / "data"

    def log(self, node_id):
        return self.data(node_id) / PARTITION

    def segments(self, node_id):
        """Return the base offsets of a replica's segment files."""
        return sorted(int(path.stem) for path in self.log(node_id).glob("*.log"))

    def active_segment(self, node_id):
        return self.segments(node_id)[-1]

    @property
    def image(self):
        return self.brokers[1].image if self.is_standalone else super().image

    def start(self, node_id):
        if self.is_standalone and node_id != 1:
            return
        outer, self.running = self.running, node_id
        try:
            if node_id == CONTROLLER:
                super().start(node_id)
            else:
                self.disks[node_id] = RealDisk(self.clock)
                if self.is_standalone:
                    self._start_standalone()
                else:
                    super().start(node_id, log_dirs=self.data(node_id))
        finally:
            self.running = outer

    def _start_standalone(self):
        own = {
            key: value for key, value in self.settings.items() if not key.startswith(("controller", "min"))
        }
        own |= {"node.id": 1, "listeners": "PLAINTEXT://localhost:1", "log.dirs": self.data(1)}
        settings = load_settings(overrides=[f"{key}={value}" for key, value in own.items()], environ={})
        with mock.patch("barnabas.server.broker.Reactor", partial(Loop, self, 1)):
            broker = Broker(
                settings, clock=self.clock, disk=self.disks[1], entropy=SeededEntropy(self.random)
            )
        broker.start()
        self.brokers[1] = broker

    def stop(self, node_id):
        if node_id in self.brokers:
            super().stop(node_id)
            self.disks[node_id].crash()

    def start_all(self):
        for node_id in (1, 2, 3):
            if node_id not in self.brokers:
                self.start(node_id)

    def stop_all(self):
        for node_id in list(self.brokers):
            self.stop(node_id)

    def backdate(self, paths):
        """Give the simulated time to the files that still have the real one."""
        for path in paths:
            self.disks[1].mtime_ms(str(path))

    def wait(self, duration_ms):
        """Stop every node, and let time pass."""
        self.stop_all()
        self.backdate(self.folder.glob("broker-*/data/**/*"))
        if not self.is_standalone:
            self.kill(CONTROLLER)
        self.clock.set_wall_ms(self.clock.wall_ms() + duration_ms)
        self.start(CONTROLLER)

    def settle(self):
        """Start all brokers, and let each read all of its logs and repair what it can."""
        self.start_all()
        scrubs = [self.services(node_id).logs.scrub for node_id in self.brokers]
        for _ in range(2):  # the first may end a pass that had begun
            due = [(scrub, scrub.passes) for scrub in scrubs]
            for scrub in scrubs:
                scrub.begin()
            self.run_until(lambda due=due: all(scrub.passes > passes for scrub, passes in due), every_ms=200)
        self.run_for(2000)

    def is_damaged(self, node_id):
        """Whether `barnabas_damaged_logs` counts the partition."""
        return (TOPIC, 0) in self.services(node_id).logs.registry.damaged.reasons()

    def command(self, *words):
        """Run `barnabas` at the simulated time, and return its result."""
        now_ms = self.clock.wall_ms()
        with (
            mock.patch("time.time", return_value=now_ms / 1000),
            mock.patch("time.time_ns", return_value=now_ms * 10**6),
        ):
            result = CliRunner().invoke(root, list(map(str, words)), catch_exceptions=False)
        self.story.append(f"$ barnabas {' '.join(map(str, words))} -> {result.exit_code}")
        return result
