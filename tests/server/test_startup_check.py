"""`serve --check` gives startup's verdict beside the running broker, and changes nothing."""

import socket
from unittest.mock import patch

import pytest
from click.testing import CliRunner

from barnabas.cli.root import root
from harness.certificates import Certificates
from harness.cluster import BARNABAS, Cluster
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire

FOR_EVER = "log.retention.hours=-1"


def check(directory, *overrides, options=()):
    settings = [f"--override={one}" for one in (f"log.dirs={directory}", *overrides)]
    with patch("barnabas.cli.serve_check.set_up_logging"):
        result = CliRunner().invoke(root, ["serve", "--check", *settings, *options])
    return result.exit_code, result.output


def contents(directory):
    return {
        path: (path.stat().st_mtime_ns, path.is_file() and path.read_bytes())
        for path in (directory, *directory.rglob("*"))
    }


def test_it_passes_beside_the_broker_that_has_the_ports_and_the_lock(tmp_path):
    with ThreadedBroker(tmp_path, FOR_EVER) as broker, socket.create_server(("127.0.0.1", 0)) as taken:
        broker.create("t")
        ports = f"listeners=PLAINTEXT://127.0.0.1:{broker.port}", f"console.listener={taken.getsockname()[1]}"
        assert check(tmp_path, FOR_EVER, *ports) == (
            0,
            f"the broker can start with these settings on {tmp_path}\n",
        )
        code, output = check(tmp_path, *ports)
        assert (code, f"last ran with {FOR_EVER}" in output) == (1, True)
        broker.create("after")


def test_it_changes_nothing_and_creates_nothing(tmp_path):
    with ThreadedBroker(tmp_path / "data", FOR_EVER) as broker:
        broker.create("t")
    before = contents(tmp_path)
    more = "console.listener=127.0.0.1:0", f"request.log.file={tmp_path}/requests"
    assert check(tmp_path / "data", *more, options=["--drop-protection", "retention"])[0] == 0
    assert check(tmp_path / "new", *more)[0] == 0
    assert contents(tmp_path) == before


def test_it_loads_the_tls_files(tmp_path):
    tls = [f"{key}={value}" for key, value in Certificates(tmp_path).broker_overrides().items()]
    tls.append("listeners=SSL://127.0.0.1:0")
    assert check(tmp_path / "data", *tls)[0] == 0
    for more, words in (
        ([f"ssl.keystore.location={tmp_path}/gone.pem"], "gone.pem"),
        (["ssl.client.auth=required", "ssl.truststore.location="], "has no trust store"),
    ):
        code, output = check(tmp_path / "data", *tls, *more)
        assert (code, words in output) == (1, True), output


@pytest.mark.parametrize("key", ["metrics.listener", "console.listener", "schema.registry.listener"])
def test_it_finds_a_missing_extra_of_the_web_process(tmp_path, key):
    with patch("barnabas.operations.web.metrics_process.find_spec", return_value=None):
        code, output = check(tmp_path, f"{key}=127.0.0.1:0")
    assert (code, f"{key} needs the" in output) == (2, True)


def test_it_finds_a_missing_extra_of_tiered_storage(tmp_path):
    store = "remote.log.storage.url=s3://bucket", "remote.log.storage.endpoint=http://127.0.0.1:1"
    with patch.dict("sys.modules", {"obstore": None, "obstore.store": None}):
        code, output = check(tmp_path, "remote.log.storage.system.enable=true", *store)
    assert (code, "the tiered extra" in output) == (1, True)


@pytest.mark.parametrize(
    ("password", "is_refused"),
    [("{{password}}", True), ("$(PASSWORD)", True), ("${unexpanded}", True), ("${expanded}", False)],
)
def test_it_finds_a_placeholder_as_a_password_in_a_jaas_file(tmp_path, monkeypatch, password, is_refused):
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    (file := tmp_path / "jaas").write_text(f'KafkaServer {{ {module} required user_a="{password}"; }};')
    properties = "-Dunexpanded=${PASSWORD} -Dexpanded=hunter2"
    monkeypatch.setenv("KAFKA_OPTS", f"-Djava.security.auth.login.config={file} {properties}")
    plain = "listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN"
    code, output = check(tmp_path / "data", *plain)
    assert (code, "placeholder that was not expanded" in output) == (int(is_refused), is_refused), output


def test_it_finds_a_directory_that_the_user_cannot_write(tmp_path):
    with patch("os.access", return_value=False):
        code, output = check(tmp_path / "new")
    assert (code, "Permission denied" in output) == (1, True)


@pytest.mark.extended
def test_in_a_cluster_it_reads_the_controllers_metadata_and_leaves_the_broker_registered(tmp_path):
    with Cluster(tmp_path, [BARNABAS], [BARNABAS], overrides={"log.retention.hours": "-1"}) as cluster:
        cluster.create_topic("t", [[1]])
        broker = cluster.brokers[1]
        settings = {key: text for key, text in broker.properties.items() if key != "log.retention.hours"}
        others = [f"{key}={text}" for key, text in settings.items()]
        assert check(settings["log.dirs"], *others, FOR_EVER)[0] == 0
        assert f"last ran with {FOR_EVER}" in check(settings["log.dirs"], *others)[1]
        with Wire(broker.port) as wire:
            assert not wire.produce_values("t", [b"after"])
