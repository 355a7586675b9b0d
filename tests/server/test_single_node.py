"""What a single node needs in a container or under systemd: users, signals, certificates and alerts."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from itertools import chain
from pathlib import Path

import pytest
import trustme
import yaml
from click.testing import CliRunner
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient
from prometheus_client.parser import text_string_to_metric_families

from barnabas.cli.root import root as commands
from barnabas.system import reserve
from harness.console import Visitor
from harness.ports import reserved_port
from harness.toolchain import ToolchainMissingError, promtool
from harness.waiting import wait_until
from tests.machine.operating import SET_UP
from tests.machine.system import BUILDING_LINES, guide_blocks

pytestmark = pytest.mark.extended

ROOT = Path(__file__).parents[2]
RULES = ROOT / "deploy/prometheus-alerts.yml"
COMMAND = str(Path(sys.executable).with_name("barnabas"))


@contextmanager
def serving(folder, stop=signal.SIGTERM, **variables):
    """Yield the address of a broker that logs to `folder`/log. It must then stop cleanly."""
    environ = os.environ | {f"KAFKA_{name}": text for name, text in variables.items()}
    before = signal.signal(signal.SIGHUP, signal.SIG_DFL)  # the tests themselves may run under nohup
    with (folder / "log").open("w") as log:
        line = [COMMAND, "serve", f"--data-dir={folder}/data"]
        process = subprocess.Popen(line, env=environ, stdout=subprocess.PIPE, stderr=log, text=True)
    signal.signal(signal.SIGHUP, before)
    with process:
        try:
            first = process.stdout.readline()
            assert first, (folder / "log").read_text()
            yield first.split()[-1]
        finally:
            process.send_signal(stop)
            process.communicate()
    assert process.returncode == 0


@pytest.mark.parametrize("stop", [signal.SIGHUP, signal.SIGTERM])
def test_a_folder_with_placeholders_is_formatted_and_a_shutdown_logs_its_signal(tmp_path, stop):
    (tmp_path / "data").mkdir()
    for name in (".gitkeep", ".DS_Store"):
        (tmp_path / "data" / name).touch()
    with serving(tmp_path, stop, LISTENERS="PLAINTEXT://127.0.0.1:0"):
        pass
    assert f"shutting down: received {stop.name}\n" in (tmp_path / "log").read_text()
    assert (tmp_path / "data/.gitkeep").exists()
    subprocess.run([COMMAND, "doctor", tmp_path / "data"], check=True)


def test_bitnamis_users_log_in_with_each_mechanism(tmp_path):
    def brokers(mechanism, user, password, timeout_s=60):
        config = {"bootstrap.servers": address, "security.protocol": "SASL_PLAINTEXT"}
        client = AdminClient(
            config | {"sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": password}
        )
        return len(client.list_topics(timeout=timeout_s).brokers)

    odd = 'q"\\n${x}=ü'
    variables = {"CFG_LISTENERS": "SASL_PLAINTEXT://127.0.0.1:0", "CLIENT_USERS": "a; b@c"}
    with serving(tmp_path, CLIENT_PASSWORDS=f"first,{odd}", **variables) as address:
        for mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"):
            assert brokers(mechanism, "a", "first") == brokers(mechanism, "b@c", odd) == 1
        with pytest.raises(KafkaException):
            brokers("PLAIN", "user", "bitnami", 1)
    assert "would not accept" not in (tmp_path / "log").read_text()
    with serving(tmp_path, CLIENT_PASSWORDS="second", **variables | {"CLIENT_USERS": "a"}) as address:
        for mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"):
            assert brokers(mechanism, "a", "second") == 1
        for user, password in ("a", "first"), ("b@c", odd):
            with pytest.raises(KafkaException):
                brokers("SCRAM-SHA-512", user, password, 1)
    assert re.findall(r"deleting user (\S+),", (tmp_path / "log").read_text()) == ["b@c"]


@pytest.mark.parametrize(
    ("days", "status", "problem"),
    [((-90, -1), 503, "expired at"), ((1, 90), 503, "is not valid before"), ((-90, 3), 200, "expires soon")],
)
def test_a_certificates_problem_is_reported_until_it_is_rotated(tmp_path, days, status, problem):
    def issue(*days):
        first, last = (datetime.now(UTC).replace(microsecond=0) + timedelta(count) for count in days)
        issued = trustme.CA().issue_cert("localhost", not_before=first, not_after=last)
        issued.private_key_and_cert_chain_pem.write_to_path(store)
        return last.timestamp()

    def metrics():
        families = text_string_to_metric_families(visitor("/metrics")[1])
        return {sample.name: sample.value for family in families for sample in family.samples}

    store = str(tmp_path / "broker.pem")
    expiry_s = issue(*days)
    variables = {"LISTENERS": "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0", "SSL_KEYSTORE_TYPE": "PEM"}
    with (
        reserved_port() as port,
        serving(
            tmp_path, METRICS_LISTENER=f"127.0.0.1:{port}", SSL_KEYSTORE_LOCATION=store, **variables
        ) as address,
    ):
        visitor = Visitor(f"127.0.0.1:{port}")
        wait_until(lambda: visitor("/health")[0] == 200, "the metrics listener")
        code, body = visitor("/health/ready")
        assert (code, problem in body) == (status, True)
        assert re.search(f"WARNING .* listener SSL: .* {problem}", (tmp_path / "log").read_text())
        found = metrics()
        assert found["barnabas_certificate_expiry_timestamp_seconds"] == expiry_s
        assert 0 < found["barnabas_disk_free_bytes"] < found["barnabas_disk_total_bytes"]
        assert found["barnabas_disk_total_bytes"] == shutil.disk_usage(tmp_path).total
        assert found["process_start_time_seconds"] > found["barnabas_disk_full"] == 0
        assert found["barnabas_last_backup_timestamp_seconds"] == 0

        expiry_s = issue(-1, 1 if status == 200 else 20_000)  # short-lived, or with a four-digit year
        change = f"--set=listener.name.ssl.ssl.keystore.location={store}"
        subprocess.run([COMMAND, "configs", "alter", "brokers", "1", change, "-b", address], check=True)
        code, body = visitor("/health/ready")
        assert (code, json.loads(body)["problems"]) == (200, [])
        assert metrics()["barnabas_certificate_expiry_timestamp_seconds"] == expiry_s


@pytest.mark.slow
def test_an_expired_certificate_locks_nobody_out_of_the_only_listener(tmp_path):
    def issue(name, *days):
        first, last = (datetime.now(UTC) + timedelta(count) for count in days)
        issued = authority.issue_cert("127.0.0.1", not_before=first, not_after=last)
        issued.private_key_and_cert_chain_pem.write_to_path(tmp_path / name)
        return str(tmp_path / name)

    def alter(change, has_certificate=True):
        """Return the error of a change over a new connection, or "" if it succeeds."""
        lines = ["security.protocol=SSL", "ssl.truststore.type=PEM", f"ssl.truststore.location={trusted}"]
        if has_certificate:
            lines += ["ssl.keystore.type=PEM", f"ssl.keystore.location={issue('client.pem', -1, 90)}"]
        (tmp_path / "client").write_text("\n".join(lines))
        options = ["-b", address, f"--command-config={tmp_path}/client", "--timeout=10"]
        result = CliRunner().invoke(commands, ["configs", "alter", "brokers", "1", change, *options])
        return f"failed: {result.output}" if result.exit_code else ""

    authority, trusted, log = trustme.CA(), tmp_path / "ca.pem", tmp_path / "log"
    authority.cert_pem.write_to_path(trusted)
    key = "listener.name.ssl.ssl.keystore.location"
    variables = {
        "LISTENERS": "SSL://127.0.0.1:0",
        "SSL_KEYSTORE_TYPE": "PEM",
        "SSL_KEYSTORE_LOCATION": issue("static.pem", -1, 90),
        "SSL_TRUSTSTORE_TYPE": "PEM",
        "SSL_TRUSTSTORE_LOCATION": str(trusted),
    }
    with serving(tmp_path, **variables) as address:
        assert "expired at" in alter(f"--set={key}={issue('new.pem', -90, -1)}")
        assert "not valid before" in alter(f"--set={key}={issue('new.pem', 1, 90)}")
        issue("static.pem", -90, -2)
        assert alter("--set=log.retention.ms=86400000") == ""  # any change reloads a replaced file
        assert alter(f"--set={key}={issue('new.pem', -1, 80)}") == ""
        assert alter("--set=listener.name.ssl.ssl.client.auth=required") == ""
    issue("new.pem", -90, -1)
    with serving(tmp_path, **variables):
        assert re.search("ERROR .* dynamic config.*new.pem: .* expired at .* and restart", log.read_text())
    issue("static.pem", -1, 90)
    with serving(tmp_path, **variables) as address:
        assert re.search("ERROR .*new.pem: .* expired at .* static key store is used", log.read_text())
        assert alter(f"--delete={key}", has_certificate=False) != ""
        assert alter("--set=log.retention.ms=96400000") == ""
        assert alter(f"--delete={key}") == ""
        assert alter(f"--set={key}={issue('new.pem', -1, 80)}") == ""
    issue("new.pem", 1, 80)  # as if the clock were behind
    with serving(tmp_path, **variables):
        wait_until(lambda: re.search("WARNING .*not valid before", log.read_text()), "the stored certificate")


@pytest.mark.interop
def test_the_unit_is_valid_and_restarts_after_a_clean_exit(tmp_path):
    if not shutil.which("systemd-analyze"):
        raise ToolchainMissingError("there is no systemd-analyze")
    text = (ROOT / "deploy/barnabas.service").read_text()
    assert "\nRestart=always\n" in text
    units = [
        tmp_path / name for name in ("barnabas.service", "barnabas-backup.service", "barnabas-backup.timer")
    ]
    for unit in units:
        text = (ROOT / "deploy" / unit.name).read_text()
        unit.write_text(re.sub(r"(?<=ExecStart=)\S+", f'"{COMMAND}"', text))
    done = subprocess.run(["systemd-analyze", "verify", *units], capture_output=True, text=True, check=True)
    assert not any(unit.name in done.stdout + done.stderr for unit in units)
    for unit in units[:2]:  # the threshold is in tenths
        subprocess.run(["systemd-analyze", "security", "--offline=true", "--threshold=29", unit], check=True)


def test_the_guides_blocks_are_valid_and_are_those_that_the_guest_runs():
    blocks = guide_blocks((ROOT / "docs/guides/single-node.md").read_text())
    assert list(blocks) == [*SET_UP, "Upgrade", "Restore"]
    assert [len(blocks[heading]) for heading in ("Upgrade", "Restore")] == [2, 1]
    assert BUILDING_LINES.search(blocks["Install"][0])[0] in blocks["Upgrade"][0]
    for block in chain(*blocks.values()):
        subprocess.run(["bash", "-n", "-c", block], check=True)
        assert all((ROOT / name).is_file() for name in re.findall(r"deploy/\S+", block))


def run_shell(script, root):
    environ = os.environ | {"PATH": f"{Path(COMMAND).parent}:{os.environ['PATH']}"}
    line = ["bash", "-c", script]
    return subprocess.run(line, cwd=root, env=environ, stdout=subprocess.PIPE, text=True, check=False)


def run_restore(root, backup):
    """Run the guide's block on the files below `root`, without a broker. Return systemctl's verbs."""
    page = (ROOT / "docs/guides/single-node.md").read_text()
    script = re.search("(?s)## Restore\n.*?```sh\n(.*?)```", page)[1]
    script = script.replace("/var/lib/barnabas", "data").replace("/var/backups", ".").replace("/etc/", "./")
    script = script.replace("--owner barnabas", f"--owner {os.getuid()}:{os.getgid()}")
    stand_ins = """
        systemctl() { echo $1; }
        barnabas() { [ $1 = wait ] || [ $1 = consume ] || command barnabas "$@" >&2; }
    """
    return run_shell(f"{stand_ins}\nbackup={backup}\n{script}", root).stdout.split()


@pytest.mark.skipif(sys.platform != "linux", reason="the guide uses GNU's tools")
def test_the_guide_neither_keeps_nor_restores_an_incomplete_backup(tmp_path):
    folder, script = tmp_path / "backups", f"sh '{ROOT}/deploy/barnabas-backup.sh' data backups 2"
    earlier = {"20010101T000000Z", "29980101T000000Z", "29990101T000000Z", "mine", "mine.x.incomplete"}
    for name in (*earlier, "20010101T000000Z.x.incomplete"):
        (folder / name).mkdir(parents=True)
    moved = "20000101T000000Z"
    (folder / moved).symlink_to("mine")
    earlier.add(moved)
    with serving(tmp_path, LISTENERS="PLAINTEXT://127.0.0.1:0"):
        assert run_shell(f"ulimit -f 0; {script} 2>&1", tmp_path).returncode == 1
        assert set(os.listdir(folder)) == earlier
        assert run_shell(script, tmp_path).returncode == 0
    (new,) = set(os.listdir(folder)) - earlier
    assert set(os.listdir(folder)) == {new, moved, "29990101T000000Z", "mine", "mine.x.incomplete"}
    assert os.listdir(folder / "mine") == []
    shutil.copytree(folder / new, tmp_path / "part", ignore=shutil.ignore_patterns("__cluster_metadata-0"))
    shutil.copytree(folder / new, tmp_path / "cut")
    os.truncate(next(tmp_path.glob("cut/*/*.log")), 200)
    reserve.resize(str(tmp_path / "data"), reserve.Room())  # only a run of over five seconds leaves one
    (tmp_path / "data/newer").touch()
    for name in ("", "missing", "cut", "part", "data", "backups", "backups/mine"):
        # `doctor` refuses the data directory only while a broker runs on it.
        assert run_restore(tmp_path, name) == (["stop"] if name == "data" else [])
        assert (tmp_path / "data/newer").exists()
    assert run_restore(tmp_path, f"backups/{new}") == ["stop", "start"]
    compare = f"diff -r -x '*-stray' -x '*barnabas-backup*' data backups/{new} && ls data/*-stray/newer"
    assert run_shell(compare, tmp_path).returncode == 0


def status(name, cause="none", instance="a"):
    return f'barnabas_group_status consumergroup="g",status="{name}",cause="{cause}",instance="{instance}"'


STUCK, BEHIND = status("stuck", "stalled"), status("behind", "falling_behind")
WAITING, NOT_CHECKED = status("unknown", "records_waiting"), status("unknown", "not_checked")
CATCHING_UP = status("healthy", "catching_up")
HEALTHY = {
    "up": "1x30",
    "process_start_time_seconds": "1x15 2x14",
    "barnabas_disk_free_bytes": "50x30",
    "barnabas_disk_total_bytes": "100x30",
    "barnabas_disk_full": "0x30",
    "kafka_log_logmanager_offlinelogdirectorycount": "0x30",
    "barnabas_certificate_expiry_timestamp_seconds": "2000000x30",
    "barnabas_damaged_logs": "0x30",
    "barnabas_repairs_total": "1x30",
    "kafka_log_logcleanermanager_uncleanable_partitions_count": "0x30",
    "barnabas_transaction_oldest_open_seconds": "30x30",
    "barnabas_last_backup_timestamp_seconds": "-90000x30",
    "barnabas_cluster_health": "0x10 1x9 0x9",
    "barnabas_group_status_age_seconds": "5x26 900x3",
}
FAULTS = {
    "BarnabasDown": {"up": "0x30"},
    "BarnabasRestarting": {"process_start_time_seconds": "0+60x30"},
    "BarnabasDiskLow": {"barnabas_disk_free_bytes": "14x30"},
    "BarnabasDiskFull": {"barnabas_disk_full": "1x30"},
    "BarnabasLogDirectoryOffline": {"kafka_log_logmanager_offlinelogdirectorycount": "1x30"},
    "BarnabasCertificateExpiring": {"barnabas_certificate_expiry_timestamp_seconds": "1000000x30"},
    "BarnabasCertificateExpired": {"barnabas_certificate_expiry_timestamp_seconds": "60x30"},
    "BarnabasCorruptLog": {"barnabas_damaged_logs": "1x30"},
    "BarnabasRepairedLog": {"barnabas_repairs_total": "0x15 1x14"},
    "BarnabasCompactionFailed": {"kafka_log_logcleanermanager_uncleanable_partitions_count": "1x30"},
    "BarnabasTransactionOpen": {"barnabas_transaction_oldest_open_seconds": "0+60x30"},
    "BarnabasBackupOld": {"barnabas_last_backup_timestamp_seconds": "-94000x30"},
    "BarnabasClusterRefusing": {"barnabas_cluster_health": "2x30"},
    "BarnabasClusterAtRisk": {"barnabas_cluster_health": "1x30"},
    "BarnabasConsumerStalled": {STUCK: "1x30"},
    "BarnabasConsumerBehind": {BEHIND: "1x30"},
    "BarnabasConsumerUnknown": {WAITING: "1x30"},
    "BarnabasGroupsNotChecked": {"barnabas_group_status_age_seconds": "0+60x30"},
}
GROUP_CASES = [
    (["BarnabasConsumerStalled"], {STUCK: "1x30", f'{WAITING},cluster="other"': "_ 1x29"}),
    (["BarnabasConsumerBehind"], {BEHIND: "1x30", f'{WAITING},cluster="other"': "_ 1x29"}),
    ([], {status("healthy"): "1x30", "barnabas_group_lag_seconds": "9000x30"}),
    ([], {status("unknown"): "1x30"}),
    ([], {WAITING: "_ 1x29"}),
    ([], {STUCK: "_x26 1x4"}),
    ([], {BEHIND: "_x21 1x9"}),
    ([], {STUCK: "1x29 stale", status("healthy"): "_x30 1"}),
    ([], {BEHIND: "1x29 stale", status("healthy"): "_x30 1"}),
    ([], {BEHIND: "1x24 stale", CATCHING_UP: "_x25 1x5"}),
    ([], {BEHIND: "_x19 1x8 stale", CATCHING_UP: "_x28 1x2"}),
    ([], {BEHIND: "1 1 stale " * 10 + "1", status("healthy"): "stale stale 1 " * 10 + "stale"}),
    (
        ["BarnabasConsumerBehind"],
        {BEHIND: "1 1 stale " * 10 + "1", CATCHING_UP: "stale stale 1 " * 10 + "stale"},
    ),
    (["BarnabasConsumerStalled"], {STUCK: "1x24 stale", BEHIND: "_x25 1x5"}),
    (["BarnabasConsumerBehind"], {STUCK: "1x14 stale", BEHIND: "_x15 1x15"}),
    ([], {STUCK: "1x18 stale"}),
    ([], {STUCK: "_x10 1 stale", WAITING: "_x11 1x19"}),
    (["BarnabasConsumerStalled"], {STUCK: "1x9 stale", NOT_CHECKED: "_x14 1 stale", WAITING: "_x15 1x15"}),
    (["BarnabasConsumerBehind"], {BEHIND: "1x11 stale", NOT_CHECKED: "_x16 1 stale", WAITING: "_x17 1x13"}),
    (
        ["BarnabasConsumerBehind"],
        {BEHIND: "_x19 1x5 stale", status("behind", "falling_behind", "b"): "_x26 1x4"},
    ),
    (["BarnabasConsumerStalled"], {STUCK: "1x27 stale", status("stuck", "rereading", "b"): "_x28 1x2"}),
    (["BarnabasConsumerBehind"], {STUCK: "1 stale " * 15 + "1", BEHIND: "stale 1 " * 15 + "stale"}),
    (["BarnabasConsumerBehind"], {WAITING: "1 stale " * 15 + "1", BEHIND: "stale 1 " * 15 + "stale"}),
    (["BarnabasConsumerStalled"], {WAITING: "1 stale " * 15 + "1", STUCK: "stale 1 " * 15 + "stale"}),
]


def without(values, failed):
    """Expand a series in promtool's notation, and make the scrapes of some minutes fail."""
    samples = []
    for part in values.split():
        first, step, count = re.fullmatch(r"(-?\d+)(?:\+(\d+))?x(\d+)", part).groups()
        samples += [int(first) + number * int(step or 0) for number in range(int(count) + 1)]
    return " ".join("stale" if minute in failed else str(value) for minute, value in enumerate(samples))


@pytest.mark.interop
@pytest.mark.timeout(600)
@pytest.mark.parametrize("added", ["", pytest.param("team: data, ", marks=pytest.mark.slow)])
def test_each_alert_fires_for_its_fault_alone(tmp_path, added):
    def case(alerts, series):
        inputs = []
        for key, values in series.items():
            name, _, labels = key.partition(" ")
            inputs.append({"series": f'{name}{{job="barnabas",{labels}}}', "values": values})
        expected = [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in alerts]
        query = {"expr": 'count by (alertname) (ALERTS{alertstate="firing"})', "eval_time": "30m"}
        return {
            "interval": "1m",
            "input_series": inputs,
            "promql_expr_test": [query | {"exp_samples": expected}],
        }

    rules = yaml.safe_load(RULES.read_text())["groups"][0]["rules"]
    assert [rule["alert"] for rule in rules if "record" not in rule] == list(FAULTS)
    documented = set(re.findall(r"`(\w+)`", (ROOT / "docs/reference/metrics.md").read_text()))
    assert HEALTHY.keys() - documented <= {"up", "process_start_time_seconds"}
    cases = [case([], HEALTHY), *(case([name], HEALTHY | fault) for name, fault in FAULTS.items())]
    for name, fault in FAULTS.items():
        for failed in (range(2, 31, 4), range(28, 31)):  # some scrapes fail, or the broker is restarting
            series = {key: without(values, failed) for key, values in (HEALTHY | fault).items()}
            cases.append(case([name], series | {"up": (HEALTHY | fault)["up"]}))
    cases += [case(alerts, HEALTHY | series) for alerts, series in GROUP_CASES]
    cases.append(case(["BarnabasBackupOld"], HEALTHY | {"barnabas_last_backup_timestamp_seconds": "0x30"}))
    converted = {key: values for key, values in HEALTHY.items() if "last_backup" not in key}
    cases.append(case(["BarnabasBackupOld"], converted))
    retried = {"kafka_log_logcleanermanager_uncleanable_partitions_count": "1x24 0x5"}
    cases.append(case(["BarnabasCompactionFailed"], HEALTHY | retried))
    (tmp_path / "rules.yml").write_text(RULES.read_text().replace("labels: {", "labels: {" + added))
    (tmp_path / "cases.yml").write_text(json.dumps({"rule_files": ["rules.yml"], "tests": cases}))
    config = re.search(r"(?s)```yaml\n(.*?)```", (ROOT / "docs/guides/single-node.md").read_text())[1]
    (tmp_path / "config.yml").write_text(config.replace("/etc/prometheus/barnabas-alerts.yml", str(RULES)))
    for arguments in (["check", "config", "config.yml"], ["test", "rules", "cases.yml"]):
        subprocess.run([promtool(), *arguments], cwd=tmp_path, check=True)
