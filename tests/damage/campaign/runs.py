"""One run of the campaign: the history, the accidents, the recovery and the final checks."""

import shutil
from functools import partial
from random import Random

from tests.damage.campaign import accidents
from tests.damage.campaign.clients import EARLIEST, LATEST, Clients
from tests.damage.campaign.commands import Backup, Commands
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


def take_backup(site, clients, ledger, chance):
    start, end, folder = clients.offset(EARLIEST), clients.offset(LATEST), site.folder / "backup"
    site.stop_all()
    if site.is_standalone and chance.random() < 0.8:
        assert site.command("backup", site.data(1), folder, "--quiet").exit_code == 0
    else:
        shutil.copytree(site.data(1), folder)
    backup = Backup(folder, records_in(folder / PARTITION), start, end)
    if chance.random() < 0.25:
        site.story.append(f"backup: {chance.choice(accidents.OF_BACKUPS)(folder / PARTITION, chance)}")
    ledger.protect(folder)
    site.start_all()
    return backup


def write_history(site, clients, ledger, chance):
    """Fill several segments. Return the backup, which may be weeks old and lack the later records."""
    clients.create()
    clients.write(chance.randint(20, 35))
    site.run_for(1000)
    backup = take_backup(site, clients, ledger, chance) if chance.random() < 0.8 else None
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
    site.run_for(2000)
    return backup


def go_down(site, clients, node_id, chance):
    """Stop or kill a broker. A leader may die with records that it must truncate when it follows."""
    if node_id not in site.brokers:
        return
    if chance.random() < 0.5:
        site.story.append(f"broker {node_id} stops")
        site.stop(node_id)
        return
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


def play(site, features, chance):
    clients = Clients(site, chance, features)
    ledger = Ledger(site, clients)
    backup = write_history(site, clients, ledger, chance)
    ledger.open()

    victims = [chance.choice(site.replicas) for _ in range(chance.randint(1, 2))]
    for node_id in victims:
        go_down(site, clients, node_id, chance)
        have_accident(site, ledger, node_id, chance)

    commands = Commands(site, ledger)
    operator = Operator(site, clients, ledger, commands, backup=backup, chance=chance)
    for node_id in sorted(set(victims)):
        if chance.random() < 0.5:
            operator.check_first(node_id)
    operator.recover()
    site.run_until(site.is_in_sync)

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
    site.stop_all()
    ledger.check_backups()


def run_seed(seed, folder):
    """Return the story of the run."""
    replicas, features = REPLICAS[seed % len(REPLICAS)], FEATURES[seed % len(FEATURES)]
    with Site(seed, folder, replicas, has_store="tiered" in features) as site:
        site.story.append(f"replicas {replicas}, topic {features}")
        try:
            play(site, features, Random(seed))
        except BaseException as error:
            error.add_note("\n".join(site.story).replace(f"{folder}/", ""))
            raise
        return site.story
