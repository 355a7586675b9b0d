"""The single-node guide under a real systemd, with the data on a disk of its own."""

import json
import re
from uuid import uuid4

import pytest

from harness.waiting import poll
from tests.machine.guest import TIMEOUT_S, Guest, new_disk, overlay
from tests.machine.operating import (
    BACKUPS,
    DATA,
    KILL_FOR_A_REFUSED_CALL,
    SET_UP,
    follow,
    journal,
    mount_new_disk,
    warnings_in,
)
from tests.machine.system import WITH_REGISTRY

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3600)]

KCAT = (
    "kcat -b kafka.example.com:9093 -t orders -m 60 -X security.protocol=SASL_SSL "
    "-X ssl.ca.location=/etc/barnabas/cert.pem -X sasl.mechanism=SCRAM-SHA-512 "
    "-X sasl.username=billing -X sasl.password=$(cat /etc/barnabas/billing.password)"
)
PROPERTIES = "/etc/barnabas/server.properties"
WAIT = ". /etc/barnabas/admin.env; barnabas wait"


def machine(folder, debian_system, releases):
    disks = [overlay(releases, folder / "opt.qcow2"), new_disk(folder / "data.qcow2", "1G")]
    return Guest(folder, debian_system, disks)


@pytest.fixture(scope="module")
def node(folder, debian_system, releases):
    with machine(folder, debian_system, releases) as guest:
        mount_new_disk(guest, "/dev/vdc", "ext4", DATA)
        guest.run(KILL_FOR_A_REFUSED_CALL)
        guest.printed = {heading: follow(guest, "new", heading) for heading in SET_UP}
        guest.run("sync")
        yield guest


def produce(guest):
    order = uuid4().hex
    guest.run(f"echo {order} | {KCAT} -P")
    return order


def orders(guest):
    return set(guest.run(f"{KCAT} -C -e -q").splitlines())


def unit_property(guest, name, unit="barnabas"):
    return guest.run(f"systemctl show --value --property {name} {unit}")


def backups(guest):
    return [name for name in guest.run(f"ls {BACKUPS}").split() if name.endswith("Z")]


def assert_is_quiet(guest):
    assert warnings_in(journal(guest)) == []


def test_the_guide_sets_up_a_node_that_serves_without_a_warning(node):
    assert json.loads(node.printed["Alerts"])["ready"]
    assert re.fullmatch(r"\d{8}T\d{6}Z\s*", node.printed["Back up"])
    assert "first order" in orders(node)
    assert "barnabas_last_backup_timestamp_seconds 1" in node.run("curl --silent 127.0.0.1:9308/metrics")
    assert_is_quiet(node)
    node.run(f"barnabas doctor --live {DATA}")
    assert not re.search(r"(?m)^\d{4}-\d\d-\d\d", journal(node)), "the journal has its own timestamps"
    assert "SYS" not in node.run("journalctl --output cat --unit barnabas --unit barnabas-backup")


@pytest.mark.parametrize("unit", ["barnabas", "barnabas-backup"])
def test_systemd_rates_the_units_exposure_below_3(node, unit):
    assert float(re.search(r"level for \S+ (\S+)", node.run(f"systemd-analyze security {unit}"))[1]) < 3


def test_a_killed_broker_is_restarted_with_its_records(node):
    order, restarts = produce(node), int(unit_property(node, "NRestarts"))
    node.run("systemctl kill --kill-whom=main --signal=KILL barnabas")
    poll(
        lambda: int(unit_property(node, "NRestarts")),
        (restarts + 1).__eq__,
        "a restart",
        TIMEOUT_S,
        pause_s=2,
    )
    node.run(WAIT)
    assert order in orders(node)
    assert "unclean shutdown" in journal(node)
    assert_is_quiet(node)


def test_a_reboot_shuts_the_broker_down_cleanly_and_starts_it(node):
    order = produce(node)
    node.reboot()
    node.run(WAIT)
    assert order in orders(node)
    assert "unclean shutdown" not in journal(node)
    assert_is_quiet(node)


def test_the_restore_returns_to_the_backup(node):
    kept = produce(node)
    node.run("systemctl start barnabas-backup")
    later = produce(node)
    printed = follow(node, "new", "Restore", before=f"backup={BACKUPS}/{max(backups(node))}")
    assert kept in printed
    assert later not in printed
    assert produce(node) in orders(node)
    assert_is_quiet(node)


def test_the_broker_does_not_start_without_its_disk(node):
    node.run(f"systemctl stop barnabas; umount {DATA}; cp /etc/fstab /root/fstab")
    node.run("sed -i '/vdc/s/defaults/no-such-option/' /etc/fstab; systemctl daemon-reload")
    try:
        assert "dependency job" in node.attempt("systemctl start barnabas").stderr
        assert node.run(f"ls -A {DATA}") == ""
    finally:
        node.run(f"cp /root/fstab /etc/fstab; systemctl daemon-reload; systemctl start barnabas; {WAIT}")


def test_the_journal_filters_the_brokers_lines_by_priority(node):
    node.run(f"echo no.such.setting=1 >> {PROPERTIES}; systemctl restart barnabas; {WAIT}")
    node.run(f"sed -i /no.such.setting/d {PROPERTIES}")
    shown = journal(node, "--priority warning")
    assert "no.such.setting" in shown
    assert shown.splitlines() == warnings_in(journal(node))


TURN_ON_FEATURES = f"""
ln -sfn {WITH_REGISTRY} /opt/barnabas/current
install -d -o barnabas -g barnabas -m 700 /mnt/tier
printf '[Service]\\nReadWritePaths=/mnt/tier\\n' > /etc/systemd/system/barnabas.service.d/tier.conf
cat >> {PROPERTIES} <<EOF
console.listener=127.0.0.1:8080
schema.registry.listener=127.0.0.1:8081
remote.log.storage.system.enable=true
remote.log.storage.url=file:///mnt/tier
remote.log.manager.task.interval.ms=1000
log.initial.task.delay.ms=1000
log.retention.check.interval.ms=1000
EOF
systemctl daemon-reload; systemctl restart barnabas; {WAIT}
"""
CURL = "curl --silent --show-error --fail-with-body --retry 30 --retry-delay 2 --retry-connrefused"


def test_the_console_the_registry_and_tiering_work_in_the_sandbox(node):
    node.run(TURN_ON_FEATURES)
    password = re.search('password="(.*)"', node.run("cat /etc/barnabas/admin.properties"))[1]
    node.run(
        f"{WAIT}; barnabas topics create tiered --config remote.storage.enable=true "
        "--config local.retention.ms=1000; echo 'a remote record' | barnabas produce tiered"
    )
    poll(
        lambda: node.run(f"ls {DATA}/tiered-0").split(),
        lambda names: f"{0:020}.log" not in names,
        "the deletion of the local copy",
        TIMEOUT_S,
        pause_s=2,
    )
    registry = f"{CURL} --user admin:{password} 127.0.0.1:8081"
    schema = json.dumps({"schemaType": "PROTOBUF", "schema": 'syntax = "proto3"; message Parcel {}'})
    schema_id = json.loads(node.run(f"{registry}/subjects/parcels/versions --json '{schema}'"))["id"]
    assert "message Parcel" in node.run(f"{registry}/schemas/ids/{schema_id}")
    console = f"{CURL} -b /root/cookies -c /root/cookies -H 'Origin: http://127.0.0.1:8080' 127.0.0.1:8080"
    node.run(f"{console}/login --data user=admin --data password={password}")
    assert "a remote record" in node.run(f"{console}/records?topic=tiered")
    assert_is_quiet(node)
    node.run("systemctl start barnabas-backup")


@pytest.mark.xdist_group("upgrade")
def test_the_timer_makes_a_backup_at_night(node):
    """It is the last test of this node, because a broker that starts after the step warns of the clock."""
    before = backups(node)
    node.run("date --set \"$(date --date '+2 days' +%F) 04:14:55\"")
    poll(lambda: backups(node), lambda found: found != before, "the timer's backup", TIMEOUT_S, pause_s=2)
    assert unit_property(node, "Result", "barnabas-backup") == "success"
    node.run(f"barnabas doctor {BACKUPS}/{max(backups(node))}")


def test_an_upgrade_from_0_9_0_and_its_rollback_keep_the_records(tmp_path, debian_system, releases):
    def version():
        pid = unit_property(guest, "MainPID")
        return guest.run(f"$(tr '\\0' '\\n' < /proc/{pid}/cmdline | head -1) -m barnabas --version")

    with machine(tmp_path, debian_system, releases) as guest:
        mount_new_disk(guest, "/dev/vdc", "xfs", DATA)
        for heading in ("Install", "Configure TLS and SCRAM", "Start", "Back up"):
            follow(guest, "old", heading)
        (backup,) = backups(guest)
        written = {"first order", produce(guest)}
        assert "0.9.0" in version()

        follow(guest, "new", "Upgrade", only=0)
        assert "0.9.0" not in version()
        assert orders(guest) == written
        assert_is_quiet(guest)
        written.add(produce(guest))

        guest.run(
            "install -m 644 /opt/clones/new/deploy/*.service /etc/systemd/system; systemctl daemon-reload"
        )
        follow(guest, "new", "Upgrade", only=1)
        assert "0.9.0" in version()
        assert orders(guest) == written

        follow(guest, "new", "Upgrade", only=0)
        assert follow(guest, "new", "Restore", before=f"backup={BACKUPS}/{backup}").endswith("\nfirst order")
        assert orders(guest) == {"first order"}
