"""The image of the Containerfile under a real Docker engine, with kcat as the client outside it."""

import json
import re
from contextlib import contextmanager

import pytest
import yaml

from harness.waiting import poll
from tests.machine import system
from tests.machine.guest import TIMEOUT_S, Guest
from tests.machine.operating import warnings_in

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3600)]

SERVICES = yaml.safe_load((system.ROOT / "tests/release/compose.yml").read_text())["services"]
PUBLISHED = "--publish 127.0.0.1:9092:9092 --env KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092"
LOG = "docker logs broker 2>&1"


@pytest.fixture(scope="module")
def engine(folder, debian_system):
    (folder / "opt").mkdir()
    system.image_archive(folder).rename(folder / "opt/image.tar")
    system.make_disk(folder / "opt", folder / "opt.img", "1G")
    (folder / "opt/image.tar").unlink()
    with Guest(folder, debian_system, [folder / "opt.img"]) as guest:
        guest.run("docker load --quiet --input /opt/image.tar")
        yield guest


@contextmanager
def container(guest, options, command=""):
    try:
        guest.run(f"docker run --detach --name broker {options} barnabas {command}")
        yield
    except AssertionError as error:
        error.add_note(guest.attempt(LOG).stdout[-3000:])
        raise
    finally:
        guest.run("docker rm --force --volumes broker")


def state(guest, name="broker"):
    """As `docker inspect` would give it, which takes seconds to start in the guest."""
    url = f"http://localhost/containers/{name}/json"
    return json.loads(guest.run(f"curl --silent --unix-socket /run/docker.sock {url}"))["State"]


def wait_for(guest, accept, what, name="broker"):
    def is_over(found):
        return accept(found) or not found["Running"]

    found = poll(lambda: state(guest, name), is_over, what, TIMEOUT_S, pause_s=5)
    assert accept(found), found
    return found


def wait_until_healthy(guest, name="broker"):
    wait_for(guest, lambda found: found["Health"]["Status"] == "healthy", "a healthy container", name)


def produce(guest, record, port=9092):
    guest.run(f"echo {record} | kcat -b 127.0.0.1:{port} -P -t orders")


def records(guest, port=9092):
    return guest.run(f"kcat -b 127.0.0.1:{port} -m 60 -C -t orders -e -q").split()


def stop(guest):
    guest.run("docker stop broker")  # it kills after 10 seconds
    found = state(guest)
    assert (found["ExitCode"], found["OOMKilled"]) == (0, False)


def test_a_named_volume_keeps_records_through_a_stop_and_a_kill_when_read_only_and_in_128_mb(engine):
    options = f"{PUBLISHED} --volume data:/var/lib/barnabas --read-only --memory 128m --memory-swap 128m"
    with container(engine, options):
        wait_until_healthy(engine)
        produce(engine, "first")
        # More than the limit, which counts the page cache too.
        engine.run("truncate --size 500000 /tmp/zeros")
        engine.run("kcat -b 127.0.0.1:9092 -P -t large $(yes /tmp/zeros | head -300 || true)")
        assert engine.run("kcat -b 127.0.0.1:9092 -C -t large -e -q -f '%S\\n'").split() == ["500000"] * 300
        stop(engine)
        assert warnings_in(engine.run(LOG)) == []
    with container(engine, options):
        wait_until_healthy(engine)
        assert "unclean" not in engine.run(LOG)
        produce(engine, "second")
        engine.run("docker kill broker; docker start broker")
        wait_until_healthy(engine)
        assert records(engine) == ["first", "second"]
        stop(engine)
        assert "unclean" in engine.run(LOG)
        assert warnings_in(engine.run(LOG)) == []
    engine.run(
        "docker run --rm --read-only --volume data:/var/lib/barnabas barnabas doctor /var/lib/barnabas"
    )


def test_a_root_owned_bind_mount_gets_advice_that_works_for_any_user(engine):
    options = f"{PUBLISHED} --volume /srv/data:/var/lib/barnabas"
    refused = engine.attempt(f"docker run --rm {options} barnabas")
    assert refused.status != 0
    assert re.search(r"(?s)10001.*user:|user:.*10001", refused.stderr), refused.stderr
    assert "Traceback" not in refused.stderr

    engine.run("chown 1234:1234 /srv/data")
    with container(engine, f"{options} --user 1234:1234 --cap-drop ALL --security-opt no-new-privileges"):
        wait_until_healthy(engine)
        produce(engine, "mounted")
        assert records(engine) == ["mounted"]
        stop(engine)
        assert warnings_in(engine.run(LOG)) == []
    assert set(engine.run("find /srv/data -printf '%U\\n'").split()) == {"1234"}
    assert engine.run("ls /srv/data/orders-0/*.log")


def test_the_health_check_waits_for_a_wrapper_and_notices_a_frozen_broker(engine):
    wrapper = b"#!/bin/sh\nuntil [ -e /tmp/go ]; do sleep 1; done\nbarnabas serve &\nwait\n"
    engine.run("cat > /srv/start.sh; chmod 755 /srv/start.sh", wrapper)
    options = (
        "--volume /srv/start.sh:/start.sh --entrypoint /start.sh --health-interval 2s --health-retries 1"
    )
    with container(engine, options):
        found = wait_for(engine, lambda found: found["Health"]["Log"], "a first check")
        assert found["Health"]["Status"] == "starting"
        assert "has not started the broker" in found["Health"]["Log"][0]["Output"]
        engine.run("docker exec broker touch /tmp/go")
        wait_until_healthy(engine)
        engine.run("kill -STOP $(docker top broker -o pid,args | awk '/barnabas serve/ {print $1}')")
        wait_for(engine, lambda found: found["Health"]["Status"] == "unhealthy", "an unhealthy container")


@contextmanager
def composed(guest, name, services):
    compose = f"cd /srv/{name}; docker-compose"
    guest.run(f"install -d -o 10001 /srv/{name}/data")
    guest.run(f"cat > /srv/{name}/docker-compose.yml", json.dumps({"services": services}).encode())
    try:
        yield compose
    finally:
        guest.run("docker ps --all --quiet | xargs --no-run-if-empty docker rm --force --volumes")


@pytest.mark.parametrize(
    ("name", "check"),
    [
        ("apache-plaintext", "/opt/kafka/bin/kafka-broker-api-versions.sh --bootstrap-server localhost:9094"),
        ("confluent-only-advertised", "cub kafka-ready -b localhost:9094 1 20"),
        ("bitnami-plaintext", "kafka-topics.sh --bootstrap-server kafka:9095 --list"),
    ],
)
def test_a_vendors_compose_file_works_with_its_own_health_check(engine, name, check):
    kafka = SERVICES[name] | {
        "image": "barnabas",
        "hostname": "kafka",
        "healthcheck": {"test": check, "interval": "3s", "retries": 20},
    }
    is_published = kafka.pop("x-client")["address"] == "localhost:9094"
    if is_published:
        kafka["ports"] = ["127.0.0.1:9094:9094"]
    topic = "--bootstrap-server kafka:9095 --topic orders"
    send = f"echo inside | kafka-console-producer {topic}"
    read = f"kafka-console-consumer {topic} --from-beginning --max-messages 1"
    application = {
        "image": "barnabas",
        "depends_on": {"kafka": {"condition": "service_healthy"}},
        "command": ["bash", "-ec", f"{send}; {read}"],
    }
    with composed(engine, name, {"kafka": kafka, "application": application}) as compose:
        engine.run(f"{compose} up --detach")
        assert engine.run(f"docker wait {name}_application_1") == "0"
        assert engine.run(f"docker logs {name}_application_1") == "inside"
        if is_published:
            assert records(engine, 9094) == ["inside"]
        if "volumes" in kafka:
            assert engine.run(f"find /srv/{name}/data -path '*/orders-0/*.log'")
        engine.run(f"docker stop {name}_kafka_1")
        assert state(engine, f"{name}_kafka_1")["ExitCode"] == 0


def test_the_compose_file_of_the_guide_creates_its_topic(engine):
    page = (system.ROOT / "docs/guides/container.md").read_text()
    services = yaml.safe_load(re.search(r"(?s)```yaml\n(.*?)```", page)[1])["services"]
    with composed(engine, "guide", services) as compose:
        engine.run(f"{compose} up --detach")
        assert engine.run("docker wait guide_create-topics_1") == "0"
        assert "orders" in engine.run("docker exec guide_kafka_1 barnabas topics list").split()
