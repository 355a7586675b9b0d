"""One seed: producers, transactions, offset commits and consumers under random faults, then the checker.

A client is a generator. It yields a pause in milliseconds, or a broker and requests to get their results.
It stays with a broker until that fails it, so deposed leaders keep receiving requests.
"""

from collections import defaultdict
from contextlib import suppress
from functools import partial
from itertools import count, takewhile

from barnabas.base.errors import ErrorCode as E
from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import iter_batches, parse_records
from barnabas.replica.produce import OFFSETS_TOPIC, TRANSACTION_TOPIC
from barnabas.server.broker import StartError
from barnabas.sim.disk import MemoryDisk
from harness.batches import build_batch
from harness.cluster import topic_request
from tests.cluster import requests
from tests.cluster.history import ASSIGNMENT, PARTITIONS, TOPIC, History, Transaction
from tests.cluster.simulator import CLIENT, CONTROLLER, World

FAULTS_PER_SEED = 6
GROUPS, TRANSACTIONS = (OFFSETS_TOPIC, 0), (TRANSACTION_TOPIC, 0)
RETRIABLE = {
    E.NOT_LEADER_OR_FOLLOWER, E.REQUEST_TIMED_OUT, E.NOT_ENOUGH_REPLICAS, E.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    E.NOT_COORDINATOR, E.COORDINATOR_NOT_AVAILABLE, E.COORDINATOR_LOAD_IN_PROGRESS, E.CONCURRENT_TRANSACTIONS,
}  # fmt: skip
TIMED_OUT_TRANSACTION = {E.PRODUCER_FENCED, E.INVALID_PRODUCER_EPOCH, E.INVALID_TXN_STATE}


class RefusedError(Exception):
    """A request failed for good; the argument is its error code."""


class Run:
    def __init__(self, world):
        self.world, self.random, self.history = world, world.random, History()
        self.leaders, self.clients, self.is_over = {}, set(), False
        self.has_crashed, self.backups = False, {}
        self.history.syncs_appends = self.random.choice([True, False, False])
        flush = "1" if self.history.syncs_appends else str(2**63 - 1)
        request = topic_request(TOPIC, ASSIGNMENT, flush_messages=flush, segment_ms="2000")
        self.topic_id = world.ask(1, request).topics[0].topic_id
        for key_type in (0, 1):
            world.ask(1, requests.find_coordinator("any", key_type))
        world.run_for(100)

    def spawn(self, client):
        channels = defaultdict(self.world.channel)

        def resume(response=None):
            try:
                wanted = client.send(response)
            except StopIteration:
                self.clients.remove(client)
                return
            if isinstance(wanted, int):
                self.world.client.call_later(wanted, resume)
            else:
                node_id, *pipelined = wanted
                collect = partial(arrived, [], len(pipelined))
                for request in pipelined:
                    channels[node_id].send(("localhost", node_id), request, collect, 600)

        def arrived(results, expected, response):
            results.append(requests.result(response))
            if len(results) == expected:
                resume(results)

        self.clients.add(client)
        resume()

    # Clients

    def rounds(self):
        return takewhile(lambda _: not self.is_over, count())

    def once(self, partition, *pipelined):
        """Return the results up to the first request that has to be repeated."""
        results = yield self.leaders.get(partition, 1), *pipelined
        for number, found in enumerate(results):
            if found is None or found.error_code in RETRIABLE:
                known = self.world.image.partition(*partition)
                self.leaders[partition] = known.leader if known else -1
                return results[:number]
            if found.error_code:
                raise RefusedError(E(found.error_code))
        return results

    def call(self, partition, request):
        while not (results := (yield from self.once(partition, request))):
            yield 100
        return results[0]

    def write(self, partition, values, producer, first_sequence, transactional_id=None):
        """Send one request per value, all in flight together."""
        pending = {}
        for sequence, value in enumerate(values, first_sequence):
            batch = build_batch(
                [value],
                timestamp=self.world.clock.wall_ms(),
                producer_id=producer.producer_id,
                producer_epoch=producer.producer_epoch,
                base_sequence=sequence,
                is_transactional=bool(transactional_id),
            )
            pending[value] = requests.produce(
                self.topic_id, partition, batch, transactional_id=transactional_id
            )
        while pending:
            results = yield from self.once((TOPIC, partition), *pending.values())
            for value, found in zip(list(pending), results, strict=False):
                self.history.acknowledged.add((partition, found.base_offset, value))
                del pending[value]
            if pending:
                yield 100

    def idempotent_producer(self, partition):
        producer = yield from self.call((TOPIC, partition), m.InitProducerIdRequest(transactional_id=None))
        numbers = range(1)  # alone, because a broker accepts any sequence from a producer it does not know
        for _ in self.rounds():
            values = [b"plain-%d:%d" % (partition, number) for number in numbers]
            yield from self.write(partition, values, producer, numbers.start)
            numbers = range(numbers.stop, numbers.stop + self.random.choice([1, 1, 2, 5]))
            yield self.random.randrange(500)

    def transactional_producer(self):
        init = m.InitProducerIdRequest(transactional_id="txn", transaction_timeout_ms=2500)
        producer = yield from self.call(TRANSACTIONS, init)
        for number in self.rounds():
            one = Transaction([b"txn-%d:%d" % (p, number) for p in range(2)], group=f"txn-{number}")
            self.history.transactions.append(one)
            ids = {
                "transactional_id": "txn",
                "producer_id": producer.producer_id,
                "producer_epoch": producer.producer_epoch,
            }
            try:
                for partition, value in enumerate(one.values):
                    yield from self.write(partition, [value], producer, 0, "txn")
                yield from self.call(GROUPS, requests.commit_in_transaction(self.topic_id, one.group, **ids))
                yield self.random.randrange(400)
                commits = self.random.random() < 0.7
                one.committed = None if commits else False
                producer = yield from self.call(TRANSACTIONS, m.EndTxnRequest(committed=commits, **ids))
                one.committed = commits
            except RefusedError as error:
                if error.args[0] not in TIMED_OUT_TRANSACTION:
                    raise
                producer = yield from self.call(TRANSACTIONS, init)

    def committer(self):
        for number in self.rounds():
            group = f"group-{number}"
            is_acknowledged = yield from self.once(GROUPS, requests.commit(self.topic_id, group))
            if is_acknowledged or (yield from self.call(GROUPS, requests.offsets_of(group))).topics:
                self.history.groups.add(group)
            yield self.random.randrange(400)

    def consumer(self):
        """Reads from any replica, leader or not, in either isolation level."""
        positions = defaultdict(int)
        for _ in self.rounds():
            yield 80
            key = partition, isolation = self.random.randrange(PARTITIONS), self.random.randrange(2)
            request = requests.fetch(self.topic_id, partition, positions[key], isolation_level=isolation)
            (found,) = yield self.random.randint(1, 3), request
            if found is None or not found.records:
                continue
            aborted = {one.first_offset for one in found.aborted_transactions or ()}
            for position, header in iter_batches(found.records):
                positions[key] = header.last_offset + 1
                if not header.is_control and header.base_offset not in aborted:
                    (record,) = parse_records(found.records, position, header)
                    seen = self.history.read_committed if isolation else self.history.read
                    seen.add((partition, record.offset, bytes(record.value)))

    # Faults. Pauses and partitions outlast their turn, so they overlap with the next faults.

    def hold(self, duration_ms, holds):
        self.world.holds.append(holds)
        self.world.client.call_later(duration_ms, partial(self.world.holds.remove, holds))

    def fault(self):
        world, victim, duration_ms = self.world, self.random.randint(1, 3), self.random.randrange(2500)
        self.has_crashed &= not world.is_in_sync()
        # A replica may lose data only while the controller can trust another, which a crash rules out.
        kinds = ["isolate", "isolate", "cut", "pause", "kill", "stop", "controller", "reassign"]
        match kind := self.random.choice(kinds + ([] if self.has_crashed else ["power", "wipe"])):
            case "isolate":
                self.hold(duration_ms, lambda *ends: victim in ends[:2] and CLIENT not in ends[:2])
            case "cut":
                pair = tuple(self.random.sample([1, 2, 3, CONTROLLER], 2))
                self.hold(duration_ms, lambda *ends: ends[:2] == pair)
            case "pause":
                world.loops[victim].paused_until_ms = world.now_ms + duration_ms
            case "reassign":
                replicas = self.random.sample([1, 2, 3], 3)
                world.send(victim, requests.reassign(TOPIC, self.random.randrange(PARTITIONS), replicas))
                world.send(victim, m.ElectLeadersRequest(topic_partitions=None))
            case _:
                self.restart(CONTROLLER if kind == "controller" else victim, kind, duration_ms // 2)
        world.run_for(self.random.randrange(1200))

    def restart(self, victim, kind, down_ms):
        self.has_crashed |= kind in ("kill", "power", "wipe")
        if kind == "stop":
            assert self.world.stop(victim)
        else:
            self.world.kill(victim, power=kind != "kill")
        if kind == "wipe":
            del self.world.disks[victim]
        self.world.run_for(down_ms)
        for _ in range(20 * (kind == "wipe")):  # it refuses while the others are cut off or paused (R22)
            with suppress(StartError):
                self.world.start(victim)
                return
            self.world.run_for(500)
        self.world.start(victim)

    def mistake(self):
        """Kill every node and bring one back with the wrong data; undo that if a broker refuses to start."""
        world, nodes = self.world, [1, 2, 3, CONTROLLER]
        world.run_until(world.is_in_sync, every_ms=100)  # only then may a replica lose its disk
        for node_id in self.random.sample(nodes, 4):
            world.kill(node_id)
            world.run_for(self.random.choice([0, 0, 300, 1200]))
        victim, self.has_crashed = self.random.choice(nodes), True
        right, older = world.disks[victim], self.backups.get(victim)
        self.backups = {node_id: world.backup(node_id) for node_id in nodes}
        swapped = world.backup(victim % 3 + 1) if victim != CONTROLLER else None
        world.disks[victim] = self.random.choice(
            [right, MemoryDisk(world.clock), *filter(None, [older, swapped])]
        )
        world.start(CONTROLLER)
        for node_id in self.random.sample([1, 2, 3], 3):
            try:
                world.start(node_id)
            except StartError:
                assert world.disks[victim] is not right, "a broker refuses the right data"
                if victim == CONTROLLER:
                    world.kill(CONTROLLER)
                world.disks[victim] = right
                for one in dict.fromkeys([victim, node_id]):
                    world.start(one)

    def has_offset(self, group):
        found = requests.result(
            self.world.ask(self.world.image.partition(*GROUPS).leader, requests.offsets_of(group))
        )
        assert not found.error_code
        return bool(found.topics)


def simulate(seed, *, mistakes=False):
    """Return the history of a run that kept every guarantee."""
    with World(
        seed, metadata_log_max_record_bytes_between_snapshots=2000, metadata_max_retention_bytes=1
    ) as world:
        run = Run(world)
        clients = run.transactional_producer(), run.committer(), run.consumer()
        for client in (*clients, *map(run.idempotent_producer, range(PARTITIONS))):
            run.spawn(client)
        world.loss, world.stalls = world.random.choice([(0, 0), (0.002, 0.005), (0.01, 0.02)])
        for number in range(FAULTS_PER_SEED):
            if mistakes and number % 2:
                run.mistake()
            else:
                run.fault()
        run.is_over, world.loss, world.stalls = True, 0, 0
        world.run_for(2500)
        with suppress(TimeoutError):  # reported after what the checker finds
            world.run_until(lambda: not run.clients and world.is_in_sync(), every_ms=100)
        world.run_for(3000)
        names = [GROUPS, TRANSACTIONS, *((TOPIC, number) for number in range(PARTITIONS))]
        run.history.check(
            {name: [world.log_bytes(n, *name) for n in (1, 2, 3)] for name in names}, run.has_offset
        )
        assert not run.clients, "a client is stuck"
        assert world.is_in_sync()
        return run.history
