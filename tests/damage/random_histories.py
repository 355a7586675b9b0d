"""A random history of writes, faults, repairs and operators' commands, checked after each round."""

from random import Random

from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import iter_batches
from tests.damage.operator import advice, copy_again, doctor, follow
from tests.damage.world import ROOT, TOPICS, Standalone, files_of

ROUNDS = 7
MODES = ["lossless", "drop-batches", "truncate"]


def write_transactions(world, chance):
    """Write transactions that span segments, between other records. All values have one size."""
    for _ in range(2):
        producer, commit = world.new_producer("txn"), chance.random() < 0.4
        for sequence in range(chance.randint(1, 6)):
            fields = {"base_sequence": sequence, "is_transactional": True, **producer}
            world.produce(
                "orders", world.batch("commits" if commit else "aborted", **fields), transactional_id="txn"
            )
            world.produce("orders", world.batch("between"))
            world.produce("table", world.batch("row", key=b"%d" % chance.randrange(12)))
        world.call(
            "__transaction_state", m.EndTxnRequest(transactional_id="txn", committed=commit, **producer)
        )
    world.run_for(1200)


def segments(world, node_id, topic):
    folder = f"{ROOT}/{topic}-0"
    return [f"{folder}/{name}" for name in world.disks[node_id].list_dir(folder) if name.endswith(".log")]


def corrupt(world, node_id, topic, chance):
    """Flip a bit, overwrite some records, or blank some batches, mostly in a recent segment."""
    disk = world.disks[node_id]
    paths = [path for path in segments(world, node_id, topic) if disk.size(path) > 100]
    file = disk.open(chance.choice(paths[-chance.choice([2, 9]) :]))
    content = file.read_at(0, file.size())
    try:
        at = chance.choice([position for position, _ in iter_batches(content)])
    except Exception:  # it is corrupt already
        return
    new = chance.choice([(bytes([content[at + 40] ^ 2]), 40), (b"\xff\x0f\xf0", 40), (bytes(150), 0)])
    file.write_at(at + new[1], [new[0][: len(content) - at - new[1]]])
    file.sync()


def remove(world, node_id, path, suffixes):
    for suffix in suffixes:
        if world.disks[node_id].exists(name := path.removesuffix(".log") + suffix):
            world.disks[node_id].unlink(name)


def settle(world):
    for node_id in world.brokers:
        scrub = world.services(node_id).logs.scrub
        for _ in range(2):  # the first may end a pass that had begun
            passes = scrub.passes
            scrub.begin()
            world.run_until(lambda: scrub.passes > passes, every_ms=500)  # noqa: B023
    world.run_for(1000)


def forget_truncated(world):
    """A standalone log's truncated records must never return."""
    for topic, acknowledged in world.acknowledged.items():
        if (partition := world.partition(1, topic)) is not None:
            for offset in [one for one in acknowledged if one >= partition.log.log_end_offset]:
                del acknowledged[offset]


def make_fault(world, chance, tmp_path):
    node_id, topic = chance.choice(world.replicas), chance.choice(["orders", "orders", "table"])
    fault = chance.choice(["running", "running", "removed", "stopped", "oldest", "doctor", "doctor"])
    *closed, _ = segments(world, node_id, topic)
    if fault == "running":
        corrupt(world, node_id, topic, chance)
    elif fault == "removed" and closed and len(world.replicas) > 1 and topic == "orders":
        remove(world, node_id, chance.choice(closed), [".log"])
    else:
        world.stop(node_id) if chance.random() < 0.5 else world.kill(node_id)
        world.run_for(1500)
        if fault == "oldest":
            for path in closed[: chance.choice([1, 2, 99])]:
                remove(
                    world,
                    node_id,
                    path,
                    [".log", ".index", ".timeindex", ".txnindex", ".snapshot", ".batches"],
                )
            for path in segments(world, node_id, topic)[: chance.choice([0, 99])]:
                remove(world, node_id, path, [".snapshot", ".batches"])
        else:
            corrupt(world, node_id, topic, chance)
        if fault == "doctor":
            doctor(world, tmp_path, chance.choice(MODES), node_id)
        world.start(node_id)
    return node_id


def heal(world, node_id, caplog, tmp_path):
    for key in world.services(node_id).logs.registry.damaged.reasons():
        if key in world.services(node_id).logs.registry.damaged.reasons():
            command = advice(caplog.text, key) or copy_again(caplog.text, key)
            assert command, "no advice"
            follow(world, node_id, command, tmp_path)
            settle(world)
    assert world.services(node_id).logs.registry.damaged.reasons() == {}


def run_history(kind, seed, tmp_path, caplog, rounds=ROUNDS):
    """Return the final files of each broker."""
    chance = Random(seed)
    with kind() as world:
        world.written = 1000
        world.create()
        for _ in range(rounds):
            write_transactions(world, chance)
            node_id = make_fault(world, chance, tmp_path)
            settle(world)
            if kind is Standalone:
                forget_truncated(world)
            world.check_served()
            heal(world, node_id, caplog, tmp_path)
            world.run_until(world.is_in_sync)
            world.check_served()
        assert all(world.records(topic) or world.offset(topic, -1) for topic in TOPICS)
        return {node_id: files_of(world.disks[node_id]) for node_id in world.replicas}
