"""One run of the campaign: the history, the accidents, the recovery and the final checks."""

import shutil
from functools import partial
from itertools import count, islice
from random import Random

from tests.damage.campaign import accidents
from tests.damage.campaign.clients import EARLIEST, LATEST, Clients
from tests.damage.campaign.commands import Backup, Commands
from tests.damage.campaign.kafka_run import run_kafka
from tests.damage.campaign.ledger import Ledger
from tests.damage.campaign.operator import Operator
from tests.damage.campaign.segments import records_in
from tests.damage.campaign.site import DAY_MS, HOUR_MS, PARTITION, Site

FETCH = 1
REPLICAS = [(1,), (1, 2), (1,), (1, 2, 3), (1,)]
FEATURES = [
    (),
    ("compacted",),
    ("transactional",),
    ("tiered",),
    ("compacted", "transactional"),
    ("tiered", "transactional"),
]
"""The two lengths are coprime, so 30 consecutive seeds have every combination."""
COMBINATIONS = len(REPLICAS) * len(FEATURES)


def setup_of(seed):
    return REPLICAS[seed % len(REPLICAS)], FEATURES[seed % len(FEATURES)]


def runs_kafka(seed):
    """Whether Apache Kafka runs on the data directory before the accidents.

    The first seeds do without it, so that they need no JVM and leave the same files each time.
    """
    replicas, features = setup_of(seed)
    if len(replicas) > 1 or seed < COMBINATIONS:
        return False
    return seed % 7 < 3 if "compacted" in features else seed % 11 == 0


def take_backup(site, clients, ledger, chance):
    start, end, folder = clients.offset(EARLIEST), clients.offset(LATEST), site.folder / "backup"
    site.stop_all()
    if site.is_standalone and chance.random() < 0.8:
        assert site.command("backup", site.data(1), folder, "--quiet").exit_code == 0
    else:
        shutil.copytree(site.data(1), folder)
    backup = Backup(folder, records_in(folder / PARTITION), start, end, len(clients.history))
    if chance.random() < 0.25:
        site.story.append(f"backup: {chance.choice(accidents.OF_BACKUPS)(folder / PARTITION, chance)}")
    site.backdate(folder.rglob("*"))  # a plain copy's time decides the leader epoch after its restore
    ledger.protect(folder)
    site.start_all()
    return backup


def write_rare_keys(site, clients, chance):
    """Fill a segment with keys that stay, and a segment or more with keys to delete. Return the latter.

    Compaction then leaves one segment as it was and empties its successor, which looks like a lost segment.
    """
    keys = (b"rare %d" % number for number in count())
    leader = clients.leader()
    first = site.active_segment(leader)
    while site.active_segment(leader) == first:
        clients.put(newest := next(keys))
    others = list(islice(keys, chance.randint(8, 18)))
    for key in others:
        clients.put(key)
    return [newest, *others]


def maybe_purge(clients, ledger, chance, probability):
    """Kafka's protocol refuses DeleteRecords for a compacted topic."""
    if "compacted" not in clients.features and chance.random() < probability:
        start, end = clients.offset(EARLIEST), clients.offset(LATEST)
        ledger.purge(chance.randint(start, chance.choice([(start + end) // 2, end])))


def write_history(site, clients, ledger, chance, *, with_kafka):
    """Fill several segments. Return the backup, which may be weeks old and lack the later records."""
    is_compacted, doomed = "compacted" in clients.features, []
    if is_compacted and with_kafka and chance.random() < 0.5:
        site.story.append("only Apache Kafka compacts")
        clients.create(min_compaction_lag_ms=str(100 * DAY_MS))
    else:
        clients.create()
    if is_compacted and (with_kafka or chance.random() < 0.5):
        doomed = write_rare_keys(site, clients, chance)
    clients.write(chance.randint(20, 35))
    site.run_for(1000)
    ledger.check_store()
    maybe_purge(clients, ledger, chance, 0.1)
    backup = take_backup(site, clients, ledger, chance) if chance.random() < 0.8 else None
    for key in doomed:
        clients.delete(key)
    is_old = chance.random() < 0.35
    if is_old:
        site.story.append("three weeks pass")
        if chance.random() < 0.6:  # which a restore of the broker undoes
            clients.configure("retention.ms", -1)
        site.wait(21 * DAY_MS)
        site.start_all()
    site.run_until(site.is_in_sync)
    if is_old or chance.random() < 0.6:
        clients.write(chance.randint(12, 25))
    maybe_purge(clients, ledger, chance, 0.1)
    site.run_for(2000)
    return backup


def let_kafka_run(site, clients, ledger, chance):
    """Nothing is damaged, so Barnabas must serve all records afterwards, and report no loss."""
    go_down(site, clients, ledger, 1, chance)
    earlier = set(clients.written)
    run_kafka(site, clients, chance)
    if chance.random() < 0.5:
        outcome = Commands(site, ledger).doctor(1)
        assert outcome.exit_code == 0, "doctor finds damage after Apache Kafka"
        assert "gone-segment" not in outcome.findings, "doctor says that segments are gone after Apache Kafka"
    site.settle()
    assert not ledger.gone, "the broker says that segments are gone after Apache Kafka"
    assert not site.is_damaged(1), "the log is damaged after Apache Kafka"
    ledger.held[1] |= ledger.intact(site.log(1)) & (clients.written - earlier)
    ledger.check_served()


def go_down(site, clients, ledger, node_id, chance):
    """Stop or kill a broker. A leader may die with records that it must truncate when it follows."""
    if node_id not in site.brokers:
        return
    if chance.random() < 0.5:
        site.story.append(f"broker {node_id} stops")
        site.stop(node_id)
        return
    if set(site.replicas) <= set(site.brokers) and site.is_in_sync():
        maybe_purge(clients, ledger, chance, 0.25)
    site.story.append(f"broker {node_id} is killed")
    may_diverge = not site.is_standalone and len(site.brokers) == 3 and site.is_in_sync()
    if may_diverge and clients.leader() == node_id:
        with site.holding(source=node_id, api_key=FETCH):
            clients.produce("unreplicated", acks=1)
            site.kill(node_id)
            site.run_until(lambda: clients.leader() != node_id)
    else:
        site.kill(node_id)
    site.run_for(1500)


def lose_directory(site, ledger, node_id, backup, chance):
    """Remove the partition's directory or its files, or put the backup's in its place."""
    log = site.log(node_id)
    if backup is not None and chance.random() < 0.45:
        ledger.accident(node_id, partial(accidents.put_older_copy, log, backup.folder / PARTITION))
        if site.is_standalone:
            ledger.went_back(backup)
    elif log.exists() and chance.random() < 0.5:
        ledger.accident(node_id, partial(accidents.remove_files, log, chance))
    elif log.exists():
        ledger.accident(node_id, partial(accidents.remove_directory, log))


def have_accident(site, ledger, node_id, chance):
    log, elsewhere = site.log(node_id), site.folder / "elsewhere"
    if not accidents.has_segments(log):
        return
    if chance.random() < 0.8:
        ledger.accident(node_id, partial(chance.choice(accidents.OF_LOGS), log, chance))
        return
    ledger.accident(node_id, partial(accidents.move_away, log, elsewhere, chance))
    site.start(node_id)
    site.run_for(chance.choice([100, 3000]))
    site.stop(node_id) if chance.random() < 0.7 else site.kill(node_id)
    ledger.accident(node_id, partial(accidents.move_back, log, elsewhere))


def play(site, features, chance, *, with_kafka):
    clients = Clients(site, chance, features)
    ledger = Ledger(site, clients)
    backup = write_history(site, clients, ledger, chance, with_kafka=with_kafka)
    ledger.open()
    if with_kafka:
        let_kafka_run(site, clients, ledger, chance)

    victims = [chance.choice(site.replicas) for _ in range(chance.randint(1, 2))]
    # A broker of a cluster that has lost a directory starts only beside an intact replica.
    may_lose_directory = site.is_standalone or set(victims) < set(site.replicas)
    for node_id in victims:
        go_down(site, clients, ledger, node_id, chance)
        if may_lose_directory and chance.random() < (0.4 if site.has_store else 0.15):
            lose_directory(site, ledger, node_id, backup, chance)
        else:
            have_accident(site, ledger, node_id, chance)

    commands = Commands(site, ledger)
    operator = Operator(site, clients, ledger, commands, backup=backup, chance=chance)
    for node_id in sorted(set(victims)):
        if chance.random() < 0.5:
            operator.check_first(node_id)
    operator.recover()
    site.run_until(site.is_in_sync)
    ledger.check_store()
    ledger.check_deleted_keys()  # before new records supersede them

    # Later markers decide about transactions that have lost their own.
    earlier = set(clients.written)
    clients.write(12)
    ledger.acknowledged(clients.written - earlier)
    site.run_for(1500)
    ledger.check_served()
    if commands.has_put_back:
        site.story.append("23 hours pass")
        site.wait(23 * HOUR_MS)
        site.start_all()
        site.run_for(2000)
        site.run_until(site.is_in_sync)
        ledger.check_served()
    ledger.check_purges_are_finished()
    site.stop_all()
    ledger.check_store()
    ledger.check_backups()


def run_seed(seed, folder):
    """Return the story of the run."""
    replicas, features = setup_of(seed)
    with Site(seed, folder, replicas, has_store="tiered" in features) as site:
        site.story.append(f"replicas {replicas}, topic {features}")
        try:
            play(site, features, Random(seed), with_kafka=runs_kafka(seed))
        except BaseException as error:
            error.add_note("\n".join(site.story).replace(f"{folder}/", ""))
            raise
        return site.story
