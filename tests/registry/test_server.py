"""The registry of running brokers: HTTP, logins, the topic, and several registries at once."""

import asyncio
import base64
import json
import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from barnabas.client import security
from barnabas.client.errors import ClientError
from barnabas.operations.registry import changes, records, store
from barnabas.operations.registry.client import RegistryClient
from barnabas.operations.registry.errors import RegistryError
from barnabas.operations.registry.formats import Parser
from barnabas.operations.registry.formats.worker import WorkerParser
from barnabas.operations.registry.model import Schema
from barnabas.operations.registry.state import State
from barnabas.operations.web.console.access import Target
from barnabas.operations.web.registry_app import RegistryApp
from barnabas.testing import KafkaBroker, KafkaCluster
from harness.broker import LONG_RUNNING, BarnabasBroker
from harness.console import Visitor
from harness.ports import reserved_port
from harness.security import PASSWORD, IdentityProvider, sasl_listener
from harness.waiting import wait_until
from tests.registry.memory import record, text
from tests.support.efforts import amounts

pytestmark = pytest.mark.timeout(600)
JSON = {"Content-Type": "application/json", "Origin": ""}


def numbered(number):
    return Schema(type="AVRO", text=json.dumps(record(f"R{number}"), separators=(",", ":")))


def body(number):
    return json.dumps(numbered(number).to_json()).encode()


def registering(number):
    def decide(state):
        context = changes.Context(state=state, parser=Parser())
        return changes.register(
            context, f"s{number}", numbered(number), normalize=False, schema_id=0, number=0
        )

    return decide


@pytest.fixture(scope="module")
def kafka():
    with KafkaBroker(schema_registry=True) as broker:
        yield broker
        assert "Traceback" not in broker.brokers[0].log


def test_requests_with_an_origin_a_foreign_host_a_wrong_content_type_or_a_huge_body_are_refused(kafka):
    http, path = Visitor(kafka.schema_registry_url), "/subjects/guarded/versions"
    for headers, status in (
        ({"Origin": "http://other.test"}, 403),
        ({"Origin": kafka.schema_registry_url}, 403),
        ({"Host": "rebound.test"}, 421),
        ({"Content-Type": "text/plain"}, 415),
        ({"Content-Length": str(5 << 20)}, 413),
    ):
        assert http(path, body(0), **JSON | headers)[0] == status
    assert http(path, b" " * (5 << 20), **JSON)[0] == 413
    assert http(path) == (404, '{"error_code":40401,"message":"Subject \'guarded\' not found."}')
    assert http(path, body(0), **JSON)[0] == 200
    assert http.headers["Content-Type"] == "application/vnd.schemaregistry.v1+json"


@pytest.mark.parametrize("others", [1, 2])
def test_a_write_based_on_stale_state_is_not_stored_and_is_retried_with_a_new_id(kafka, monkeypatch, others):
    """After one missed batch, its write is a duplicate; after two, its epoch is fenced."""
    append, rivals = store._append, [100 * others + at for at in range(others)]
    ids = []

    def late_append(*arguments):
        while rivals:
            number = rivals.pop()
            ids.append(RegistryClient(kafka.schema_registry_url).register(f"s{number}", numbered(number)))
        return append(*arguments)

    monkeypatch.setattr(store, "_append", late_append)
    with kafka._internal.connect() as client:
        ids.append(store.Store().write(client, registering(others))["id"])
    assert len(set(ids)) == others + 1
    assert [json.loads(one.value)["id"] for one in kafka.records("_schemas")[-others - 1 :]] == ids


@pytest.mark.extended
def test_beyond_loopback_a_browser_needs_an_allowed_host_and_a_program_does_not(tmp_path):
    browser = {"Accept-Language": "en"}
    node = {"Accept-Language": "*", "Sec-Fetch-Mode": "cors"}
    with reserved_port() as port:
        settings = {
            "schema.registry.listener": f"0.0.0.0:{port}",
            "schema.registry.allowed.hosts": "ours.test",
        }
        with BarnabasBroker(tmp_path, overrides=LONG_RUNNING | settings):
            http = Visitor(f"http://127.0.0.1:{port}")
            for host, headers, status in (
                ("rebound.test", browser, 421),
                ("rebound.test", {"Accept-Language": "*", "User-Agent": "node"}, 421),
                ("ours.test", browser, 200),
                ("192.0.2.1", browser, 200),
                ("kafka", {}, 200),
                ("kafka.default.svc", node, 200),
            ):
                assert http("/subjects", Host=f"{host}:{port}", **JSON | headers)[0] == status, host


def test_the_stores_next_offset_advances_only_after_a_whole_batch_is_applied(kafka, monkeypatch):
    """No batch has the epoch of such an offset, so nothing would fence a write there."""
    own, decode, seen = store.Store(), records.decode, set()
    with kafka._internal.connect() as client:
        own.write(client, registering(5))
        before = own.state.next_offset
        monkeypatch.setattr(records, "decode", lambda *one: seen.add(own.state.next_offset) or decode(*one))
        own.write(client, lambda _: (None, [records.SetMode(name, None) for name in "abc"]))
    assert (seen, own.state.next_offset) == ({before}, before + 3)


def test_lookups_are_served_while_every_thread_for_changes_is_busy(kafka, monkeypatch):
    kafka.schemas.register("busy", text(record()))
    target = Target(
        node_id=1,
        host="127.0.0.1",
        port=kafka.brokers[0].port,
        has_tls=False,
        trusted=None,
        mechanisms=(),
        allowed_hosts=(),
    )
    app = RegistryApp(target, store.Store(), Parser(), is_on_loopback=False)
    released, problems = threading.Event(), changes.Candidate.problems
    monkeypatch.setattr(changes.Candidate, "problems", lambda *one: released.wait() and problems(*one))

    async def request(method, path, schema=None):
        sent = asyncio.Queue()
        content = {"type": "http.request", "body": json.dumps({"schema": text(schema)}).encode()}
        scope = {"method": method, "raw_path": path.encode(), "headers": [], "query_string": b""}
        await app(scope, partial(asyncio.sleep, 0, content), sent.put)
        return (await sent.get())["status"]

    async def scenario():
        slow = asyncio.gather(*(request("POST", f"/subjects/slow{at}/versions", record()) for at in range(8)))
        try:
            async with asyncio.timeout(120):
                while app._threads[changes.Effort.CHANGE].statistics().tasks_waiting < 6:
                    await asyncio.sleep(0.01)
                respelled = dict(reversed(record().items()))
                for schema in (record(), respelled):
                    for path in ("/subjects/busy", "/subjects/busy/versions"):
                        assert await request("POST", path, schema) == 200
                assert await request("GET", "/subjects/busy/versions/latest") == 200
        finally:
            released.set()
        assert await slow == [200] * 8

    asyncio.run(scenario())
    for cluster in app._idle:
        cluster.close()


@pytest.mark.extended
def test_large_schemas_are_checked_in_a_child_process_that_is_replaced_if_it_dies():
    local = Parser()
    parser, state = WorkerParser(local), State()

    def register(**fields):
        schema = Schema(type="AVRO", text=text(record(**fields) | {"doc": "x" * 10_000}))
        context = changes.Context(state=state, parser=parser)
        response, made = changes.register(context, "s", schema, normalize=False, schema_id=0, number=0)
        for one in made:
            state.apply(one)
        return response["id"]

    assert [register(a="int"), register(a="long"), register(a={"type": "int"})] == [1, 2, 1]
    for kind, words in (("string", "long cannot be read as string"), ("X", "^Invalid schema: the type X is")):
        with pytest.raises(RegistryError, match=words):
            register(a=kind)
    (child,) = parser._idle
    assert not local._cache
    child.kill()
    assert register(a="double") == 3
    (child,) = parser._idle
    with child:
        child.stdin.close()
        assert child.wait() == 0


def test_a_full_registry_refuses_schemas_but_not_deletions(kafka, monkeypatch):
    own = store.Store()
    with kafka._internal.connect() as client:
        own.write(client, registering(7))
        monkeypatch.setattr(store, "STATE_BYTES_MAX", own.state.size_bytes)
        with pytest.raises(RegistryError, match="full"):
            own.write(client, registering(8))
        for permanent in (False, True):
            assert own.write(client, partial(changes.delete_subject, subject="s7", permanent=permanent)) == [
                1
            ]


def test_the_topic_must_be_compacted_and_its_corrupt_records_are_skipped():
    with KafkaBroker(schema_registry=True, topics=["_schemas"]) as kafka:
        registry = RegistryClient(kafka.schema_registry_url)
        with pytest.raises(RegistryError, match="policy=compact"):
            registry.register("s", numbered(1))
        kafka.delete_topic("_schemas")
        assert registry.register("s", numbered(1)) == 1
        kafka.produce("_schemas", "junk", key="junk")
        kafka.produce("_schemas", '{"alias":"t"}', key='{"keytype":"CONFIG","subject":"s","magic":0}')
        assert registry.register("t", numbered(2)) == 2
        assert "skipping the record at offset 1" in kafka.brokers[0].log
        assert "ignoring alias in the config" in kafka.brokers[0].log
        kafka.delete_topic("_schemas")
        assert registry.request("GET", "/subjects") == []


def test_a_test_broker_has_started_only_when_its_registry_responds(tmp_path, monkeypatch):
    started = tmp_path / "started"
    (tmp_path / "sitecustomize.py").write_text(
        "import sys, time\n"
        "if 'barnabas.operations.web' in sys.orig_argv:\n"
        "    time.sleep(1)\n"
        f"    print('late', file=open({str(started)!r}, 'a'), flush=True)\n"
    )
    with KafkaBroker(schema_registry=True) as kafka:
        monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
        kafka.restart()
        assert started.read_text() == "late\n"


def test_a_secured_broker_needs_a_login_and_applies_acls():
    writing = ["read", "write", "create", "describe-configs"]
    users = {
        name: {"password": "p:é", "acls": [{"topic": "_schemas", "operations": operations}]}
        for name, operations in (("writer", writing), ("reader", ["read"]), ("other", ["describe", "write"]))
    }
    with KafkaBroker(
        schema_registry=True, console=True, users=users, sasl_mechanism="SCRAM-SHA-256"
    ) as kafka:
        http = Visitor(kafka.schema_registry_url)

        def status(user, path, content=None, password="p:é"):
            login = base64.b64encode(f"{user}:{password}".encode()).decode()
            return http(path, content, **JSON, Authorization=f"Basic {login}")[0]

        assert http("/subjects")[0] == 401
        assert http.headers["WWW-Authenticate"].startswith("Basic")
        assert [status(user, "/subjects/s/versions", body(1)) for user in ("reader", "writer")] == [403, 200]
        assert [status(user, "/subjects/t/versions", body(2)) for user in ("reader", "other")] == [403, 403]
        assert [status(user, "/schemas/ids/1") for user in ("reader", "other", "nobody")] == [200, 403, 401]
        assert status("reader", "/schemas/ids/1", password="wrong") == 401
        assert len(kafka.records("_schemas")) == 1
        for user, expected in (("reader", 200), ("other", 403)):
            console = Visitor(kafka.console_url)
            console("/login", {"user": user, "password": "p:é"})
            assert console("/subject?subject=s")[0] == expected
        with kafka._internal.connect() as client:
            security.delete_credential(client, "reader", "SCRAM-SHA-256")
        wait_until(lambda: status("reader", "/schemas/ids/1") == 401, "the password is revoked")


@pytest.mark.extended
def test_the_registry_accepts_a_bearer_token_or_basic_auth_and_rejects_malformed_ones(tmp_path):
    provider = IdentityProvider(tmp_path)
    settings = sasl_listener("SASL_PLAINTEXT", "reader", provider=provider)
    with reserved_port() as port:
        settings |= {
            "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
            "schema.registry.listener": f"127.0.0.1:{port}",
        }
        with BarnabasBroker(tmp_path / "broker", overrides=LONG_RUNNING | settings):
            basic = base64.b64encode(f"reader:{PASSWORD}".encode()).decode()
            headers = (
                f"Bearer {provider.token('reader')}",
                f"Basic {basic}",
                "Bearer x",
                "Bearer",
                "Basic é",
            )
            http = Visitor(f"http://127.0.0.1:{port}")
            assert [http("/subjects", Authorization=one)[0] for one in headers] == [200, 200, 401, 401, 401]


@pytest.mark.extended
@pytest.mark.parametrize(
    ("address", "setting", "words"),
    [
        (
            "0",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "needs a SASL listener",
        ),
        ("0.0.0.0:0", "listeners=SASL_PLAINTEXT://127.0.0.1:0", "must be a loopback address"),
    ],
)
def test_the_registry_refuses_to_start_where_it_cannot_be_secured(address, setting, words):
    overrides = ["listeners=PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-256", setting]
    command = [sys.executable, "-m", "barnabas", "serve", "--ephemeral", "--schema-registry", address]
    command += [f"--override={one}" for one in overrides]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
    assert done.returncode == 2
    assert f"schema.registry.listener {words}" in done.stderr


def test_the_broker_and_cli_modules_do_not_import_the_registry():
    modules = (
        "barnabas.cli.serve, barnabas.server.broker, barnabas.operations.web.startup, barnabas.cli.consume"
    )
    program = (
        f"import sys, {modules}; print([one for one in sys.modules if 'barnabas.operations.registry' in one])"
    )
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "[]\n"


@pytest.mark.extended
def test_without_enough_replicas_known_ids_are_served_and_none_is_assigned():
    with KafkaCluster(3, schema_registry=True) as cluster:
        assert cluster.schemas.register("s", text(record())) == 1
        leader = cluster.leader("_schemas")
        registry = RegistryClient(leader.schema_registry_url, 120)
        assert registry.request("GET", "/subjects") == ["s"]
        for node in cluster.brokers:
            if node is not leader:
                node.kill()
        cluster.wait_until_in_sync()
        assert json.loads(registry.request("GET", "/schemas/ids/1")["schema"]) == record()
        with cluster._internal.connect(timeout_s=1) as client, pytest.raises(ClientError):
            store.Store().write(client, registering(2))


@pytest.mark.extended
@pytest.mark.parametrize("kills", amounts(1, 8, 30))
def test_three_registries_never_assign_an_id_twice_while_the_leader_is_killed(kills):
    given, stop = {}, threading.Event()

    def write(url, first):
        for number in range(first, 10**9, 6):
            if stop.is_set():
                return
            try:
                given[number] = RegistryClient(url).register(f"s{number}", numbered(number))
            except RegistryError as error:
                if error.status < 500:
                    raise
                stop.wait(0.05)

    def wait_for_more():
        wanted = len(given) + 15
        wait_until(
            lambda: len(given) >= wanted or [one.result() for one in writers if one.done()],
            "more ids",
            timeout_s=200,
        )

    with KafkaCluster(3, schema_registry=True) as cluster, ThreadPoolExecutor(6) as pool:
        urls = [node.schema_registry_url for node in cluster.brokers]
        writers = [pool.submit(write, url, first) for first, url in enumerate(urls * 2)]
        try:
            for _ in range(kills):
                wait_for_more()
                cluster.wait_until_in_sync(timeout=200)
                (leader := cluster.leader("_schemas")).kill()
                wait_for_more()
                leader.restart()
        finally:
            stop.set()
        assert [one.result() for one in writers] == [None] * 6
        stored = [records.decode(one.key, one.value) for one in cluster.records("_schemas")]
        assert [one.id for one in stored] == list(range(1, len(stored) + 1))
        for url in urls:
            served = {
                one["subject"]: (one["id"], one["schema"])
                for one in RegistryClient(url).request("GET", "/schemas")
            }
            assert all(
                served[f"s{number}"] == (found, numbered(number).text) for number, found in given.items()
            )
        print(f"{len(given)} ids returned, {len(stored)} stored")
