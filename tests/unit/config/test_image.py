"""The image's defaults, Bitnami's users, and the warning about a listener that loses its security."""

import pytest

from barnabas.config.settings import SettingsError, load_settings
from tests.support.image_settings import MOUNTED, MUTUAL, SASL, load

WARNING = "replaces a secured listener with an open one"


@pytest.mark.parametrize(
    ("text", "variables", "bound", "advertised"),
    [
        ("", {}, "PLAINTEXT://0.0.0.0:9092", "PLAINTEXT://localhost:9092"),
        (SASL, {}, "SASL_PLAINTEXT://:9092", ""),
        ("advertised.listeners=SSL://localhost:1", {}, "SSL://0.0.0.0:1", "SSL://localhost:1"),
        ("", {"CFG_LISTENERS": "PLAINTEXT://:1"}, "PLAINTEXT://:1", ""),
        ("", {"LISTENERS": "PLAINTEXT://0.0.0.0:1"}, "PLAINTEXT://0.0.0.0:1", "PLAINTEXT://localhost:1"),
        ("", {"ADVERTISED_LISTENERS": "PLAINTEXT://k:80"}, "PLAINTEXT://0.0.0.0:9092", "PLAINTEXT://k:80"),
        (
            "",
            {"ADVERTISED_LISTENERS": "PLAINTEXT://k:19092"},
            "PLAINTEXT://0.0.0.0:19092,FORWARDED://0.0.0.0:9092",
            "PLAINTEXT://k:19092,FORWARDED://k:19092",
        ),
        (
            "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
            {"ADVERTISED_LISTENERS": "PLAINTEXT://k:19092"},
            "PLAINTEXT://0.0.0.0:9092",
            "PLAINTEXT://k:19092",
        ),
    ],
)
def test_the_listeners_of_the_image_are_defaults(text, variables, bound, advertised, caplog):
    settings = load({MOUNTED: text}, **variables)
    assert ",".join(map(str, settings.listeners)) == bound
    assert ",".join(map(str, settings.advertised_listeners)) == advertised
    assert WARNING not in caplog.text


@pytest.mark.parametrize("folder", ["/etc/kafka/docker", "/opt/kafka/config/kraft", "/etc/barnabas", "/mine"])
def test_a_secured_file_applies_in_each_usual_folder(folder):
    settings = load({f"{folder}/server.properties": SASL}, MOUNTED_CONF_DIR="/mine")
    assert list(map(str, settings.listeners)) == ["SASL_PLAINTEXT://:9092"]


def test_a_mounted_file_that_is_not_read_causes_a_warning(caplog):
    load({MOUNTED: SASL}, files=[MOUNTED])
    assert "is ignored" not in caplog.text
    with pytest.raises(SettingsError, match="another file is read instead"):
        load({MOUNTED: SASL, "/tuning": ""}, files=["/tuning"])
    assert f"{MOUNTED} is ignored, with any security settings" in caplog.text
    load({"/etc/kafka/server.properties": "", "/etc/kafka/kraft/server.properties": "node.id=2"})
    assert "kraft/server.properties is ignored" in caplog.text


def test_an_unreadable_mounted_file_stops_startup():
    with pytest.raises(SettingsError, match=f"cannot read {MOUNTED}"):
        load({MOUNTED: PermissionError()})


def test_a_volume_for_another_image_is_used_unless_the_own_directory_has_data():
    mounted = {"/proc/self/mounts": "/dev/vda /bitnami ext4 rw 0 0\n"}
    assert load().log_dirs == ["/own"]
    assert load(mounted).log_dirs == ["/bitnami/kafka/data"]
    assert load(mounted, LOG_DIRS="/bitnami/chosen").log_dirs == ["/bitnami/chosen"]
    assert load(mounted | {"/own/meta.properties": ""}).log_dirs == ["/own"]


@pytest.mark.parametrize(
    ("mount", "path"),
    [
        ("/tmp/kraft-combined-logs", "/tmp/kraft-combined-logs"),
        ("/tmp/kafka-logs", "/tmp/kafka-logs"),
        ("/kafka", "/kafka/data"),
        ("/kafka/data", "/kafka/data"),
    ],
)
def test_a_volume_on_kafkas_default_folders_is_used_and_no_volume_hides_data(mount, path, caplog):
    mounted = {"/proc/self/mounts": f"a {mount} ext4 rw,errors=remount-ro 0 0\n"}
    assert (load(mounted).log_dirs, "the volume" in caplog.text) == ([path], False)
    assert load(mounted | {"/own/meta.properties": ""}).log_dirs == ["/own"]
    assert f"the volume of {mount} is not used" in caplog.text
    assert load({"/proc/self/mounts": f"a {mount} ext4 ro,relatime 0 0\n"}).log_dirs == ["/own"]
    both = {"/proc/self/mounts": f"a {mount} ext4 rw 0 0\na /bitnami ext4 rw 0 0\n"}
    assert load(both).log_dirs == ["/bitnami/kafka/data"]
    assert load(both | {f"{path}/meta.properties": ""}).log_dirs == [path]


@pytest.mark.parametrize(
    ("text", "later", "culprit"),
    [
        (SASL, {"LISTENERS": "PLAINTEXT://:1"}, "KAFKA_LISTENERS"),
        (SASL, {"LISTENERS": "SSL://:9092"}, "KAFKA_LISTENERS"),
        (SASL, {"overrides": ["listeners=PLAINTEXT://:9092"]}, "--override"),
        (SASL, {"overrides": ["listener.security.protocol.map=SASL_PLAINTEXT:PLAINTEXT"]}, "--override"),
        (
            "advertised.listeners=SSL://k:1",
            {"overrides": ["advertised.listeners=PLAINTEXT://k:1"]},
            "--override",
        ),
        ("", {"CFG_LISTENERS": "SSL://:1", "LISTENERS": "PLAINTEXT://:1"}, "KAFKA_LISTENERS"),
        (
            "listeners=A://:1\nlistener.security.protocol.map=A:SASL_SSL",
            {"LISTENER_SECURITY_PROTOCOL_MAP": "A:PLAINTEXT"},
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
        ),
        (MUTUAL, {"TLS_CLIENT_AUTH": "none"}, "KAFKA_TLS_CLIENT_AUTH"),
        (MUTUAL, {"overrides": ["listener.name.ssl.ssl.client.auth=requested"]}, "--override"),
        (MUTUAL, {"LISTENERS": "SASL_SSL://:9092"}, None),
        (SASL, {"LISTENERS": "SASL_PLAINTEXT://:1,PLAINTEXT://:2"}, None),
        ("listeners=PLAINTEXT://:1,SSL://:2", {"LISTENERS": "PLAINTEXT://:1"}, None),
        ("listener.security.protocol.map=wrong", {"LISTENER_SECURITY_PROTOCOL_MAP": "A:SSL"}, None),
    ],
)
def test_a_source_that_opens_a_secured_listener_is_named(text, later, culprit, caplog):
    load({MOUNTED: text}, **later)
    named = [line.partition(f" {WARNING}")[0] for line in caplog.messages if WARNING in line]
    assert named == ([culprit] if culprit else [])


@pytest.mark.parametrize(("users", "passwords"), [("a,b", "hunter2"), ("a", ""), ("a,a", "hunter2,x")])
def test_users_and_passwords_must_pair_up(users, passwords):
    with pytest.raises(SettingsError, match="KAFKA_CLIENT_USERS") as raised:
        load({MOUNTED: SASL}, CLIENT_USERS=users, CLIENT_PASSWORDS=passwords)
    assert "hunter2" not in str(raised.value)


def test_passwords_are_not_printed_and_unused_ones_get_a_warning(caplog):
    settings = load({MOUNTED: SASL}, CLIENT_PASSWORDS="hunter2")
    assert settings.client_passwords == {"user": "hunter2"}
    load({MOUNTED: MUTUAL}, CLIENT_PASSWORDS="hunter2")
    assert "KAFKA_CLIENT_PASSWORDS is ignored: it needs a SASL listener" in caplog.text
    assert "hunter2" not in f"{list(settings.entries())}{caplog.text}"


@pytest.mark.parametrize(
    ("variables", "port", "advertised"),
    [
        ({}, 9092, "PLAINTEXT://k:9092"),
        ({"ADVERTISED_PORT": "2"}, 9092, "PLAINTEXT://k:2"),
        ({"PORT": "3"}, 3, "PLAINTEXT://k:3"),
        ({"LISTENERS": "CONTROLLER://:5,SASL_PLAINTEXT://:4"}, 4, "SASL_PLAINTEXT://k:4"),
        ({"ADVERTISED_LISTENERS": "PLAINTEXT://other:9092"}, 9092, "PLAINTEXT://other:9092"),
    ],
)
def test_the_advertised_host_name_applies_without_a_warning(variables, port, advertised, caplog):
    settings = load(ADVERTISED_HOST_NAME="k", **variables)
    assert [listener.port for listener in settings.listeners] == [port]
    assert list(map(str, settings.advertised_listeners)) == [advertised]
    assert "is ignored" not in caplog.text


@pytest.mark.parametrize(
    "host", ["_{HOSTNAME_COMMAND}", "${IP}", "$(hostname)", "<your-ip>", "{{ ip }}", "%IP%"]
)
def test_a_placeholder_in_an_address_is_refused(host):
    address = f"PLAINTEXT://{host}:1"
    for variables in (
        {"ADVERTISED_HOST_NAME": host},
        {"ADVERTISED_LISTENERS": address},
        {"LISTENERS": address},
    ):
        with pytest.raises(SettingsError, match="placeholder"):
            load(**variables)


def test_only_a_loopback_address_that_the_user_chose_is_intended():
    assert not load().is_loopback_intended
    assert load(ADVERTISED_LISTENERS="PLAINTEXT://localhost:9092").is_loopback_intended
    assert not load_settings(overrides=["advertised.listeners=PLAINTEXT://localhost:1"]).is_loopback_intended


@pytest.mark.parametrize("mount", ["/kafka/kafka-logs-1", "/opt/kafka/data"])
def test_an_unused_volume_gets_a_warning_and_the_data_stays(mount, caplog):
    mounted = {"/proc/self/mounts": f"a / ext4\na {mount} ext4\na /etc/kafka ext4\na /kafka-scripts ext4\n"}
    load(mounted, LOG_DIRS=f"{mount}/below")
    assert "the volume" not in caplog.text
    assert load(mounted | {"/own/meta.properties": ""}).log_dirs == ["/own"]
    assert f"the volume of {mount} is not used" in caplog.text


def test_init_scripts_and_logging_files_get_a_warning(caplog):
    load({"/docker-entrypoint-initdb.d": IsADirectoryError(), "/proc/self/mounts": "a /etc/log4j2.yaml ext4"})
    assert "/docker-entrypoint-initdb.d are not run" in caplog.text
    assert "/etc/log4j2.yaml is ignored" in caplog.text


@pytest.mark.parametrize(
    "name", ["BITNAMI_DEBUG", "LOG4J_LOGGER_KAFKA", "KAFKA_LOG4J_OPTS", "HOSTNAME_COMMAND", "KAFKA_JMX_PORT"]
)
def test_a_variable_of_another_image_gets_one_warning(name, caplog):
    load_settings(environ={"BARNABAS_IMAGE": "1", name: "1"})
    assert caplog.text.count(f"{name} is ignored") == 1
