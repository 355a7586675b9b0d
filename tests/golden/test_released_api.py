"""Every module, name and argument of each release can still be used."""

import copy
import importlib
import inspect
import json
import logging
import lzma
import pickle
import subprocess
import sys
from enum import EnumType
from functools import cache
from importlib.util import find_spec, module_from_spec
from operator import attrgetter
from types import FunctionType
from unittest.mock import MagicMock

import pytest

from barnabas.fetch.attempt import ReadAttempt
from barnabas.fetch.reader import FetchReader
from barnabas.protocol import messages as m
from barnabas.sim.clock import ManualClock
from barnabas.sim.disk import MemoryDisk
from barnabas.storage.retention import RetentionRules
from barnabas.system.cold_reads import ColdReadError
from barnabas.system.poller import EPOLLIN
from barnabas.system.region import FileSlice
from harness.streams import subtopology, topology
from tests.golden.released_api import RECORDS
from tests.support import replica_setup
from tests.support.cleaner_setup import CleanerHarness
from tests.support.cold_broker import ColdBroker
from tests.support.consumer_members import Members
from tests.support.storage_setup import batch
from tests.unit.net.doubles import Bench, ScriptedTransport, framed, leased


@cache
def check_calls(function, released):
    """Bind the shortest and the longest call of the release, by position and by keyword.

    Most functions are the same in many releases, so a call that succeeds is remembered.
    """
    if any(kind.startswith("VAR_") for _, kind, _ in released):
        return
    signature = inspect.signature(function)
    for given in released, [one for one in released if one[2]]:
        for by_position in "POSITIONAL", "POSITIONAL_ONLY":
            positional = [name for name, kind, _ in given if kind.startswith(by_position)]
            signature.bind(*positional, **{name: None for name, _, _ in given if name not in positional})


def load(name):
    """Import a module. Without the extra `kerberos`, its module is loaded apart, beside a mock of gssapi."""
    if name != "barnabas.security.sasl.kerberos" or find_spec("gssapi"):
        return importlib.import_module(name)
    module = module_from_spec(spec := find_spec(name))
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(sys.modules, "gssapi", MagicMock())
        patch.setitem(sys.modules, name, module)
        spec.loader.exec_module(module)
    for helper in ("gss", "tickets"):  # they have imported the mock, so no other test may get them
        delattr(sys.modules["barnabas.security.sasl"], helper)
        del sys.modules[f"barnabas.security.sasl.{helper}"]
    return module


@pytest.mark.parametrize(
    "release",
    [
        "d6a6e17",
        "e4a9968",
        "7977f995",
        "aee2a7b4",
        "feb5ee0e",
        "b98008d3",
        "4ddc44d9",
        "13dea403",
        "36c4382e",
        "464e570d",
        "00d2e60e",
        "28bbe3d8",
        "3f1bd813",
    ],
)
def test_released_names_resolve_and_take_their_arguments(release):
    broken = []
    record = RECORDS / f"{release}.json.xz"
    for module_name, names in json.loads(lzma.decompress(record.read_bytes())).items():
        module = load(module_name)
        if not module.__name__.startswith("barnabas"):  # replaced by the standard module that it imitated
            names = {name: None for name in names if "." not in name}
        for name, released in names.items():
            try:
                owner, _, member = name.partition(".")
                if member in ("name", "value") and isinstance(getattr(module, owner), EnumType):
                    continue  # only members have them
                found = attrgetter(name)(module)
                if released is not None and inspect.isfunction(found):
                    check_calls(found, tuple(map(tuple, released)))
            except (AttributeError, TypeError) as error:
                broken.append(f"{module_name}.{name}: {error}")
    assert not broken, "add to compat/aliases.py:\n" + "\n".join(broken)


def test_an_old_import_path_gives_the_same_module_as_the_new_one():
    from barnabas.cli.client import producer as old
    from barnabas.client import producer
    from barnabas.client.diagnosis import fetch_rules as old_rules
    from barnabas.diagnosis.rules import fetch_rules
    from barnabas.exploration.planning import plan
    from barnabas.testing.exploration import planning

    assert (old, old_rules, planning) == (producer, fetch_rules, plan)
    assert producer.__spec__.name == "barnabas.client.producer"
    assert pickle.loads(b"cbarnabas.cli.client.producer\nProducer\n.") is producer.Producer


def test_names_that_are_now_imported_on_first_use_remain_in_their_modules():
    from barnabas.config import java_regex, providers
    from barnabas.replica import offset_requests, replica_manager

    assert replica_manager.DeleteRecordsPartition is offset_requests.DeleteRecordsPartition
    assert providers.compile_java is java_regex.compile_java


def test_a_program_that_calls_main_still_gets_its_open_files_flushed(tmp_path):
    program = (
        "from barnabas.__main__ import main\n"
        "log = open('log', 'w')\n"
        "def go(): log.write('started'); main(['--version'])\n"
        "go()"
    )
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True, capture_output=True)
    assert (tmp_path / "log").read_text() == "started"


def test_the_released_start_codecs_still_define_classes_and_codecs():
    from barnabas.protocol import start_codecs
    from barnabas.protocol.structures import Message

    assert (len(start_codecs.CLASSES), len(start_codecs.CODECS)) == (18, 42)
    assert start_codecs.CODECS["TopicRecord", 0, True] == (start_codecs.decode_TopicRecord_0, (">16s",))
    defined = FunctionType(start_codecs.classes_TopicRecord.__code__, {"Message": Message})()
    assert defined["TopicRecord"](name="t").name == "t"


def test_the_released_logger_class_still_logs_through_the_logging_module(caplog):
    from barnabas.base.logger import Logger

    Logger("released").warning("%s is %d", "x", 3)
    assert caplog.record_tuples == [("released", logging.WARNING, "x is 3")]


def test_the_released_replica_manager_class_still_parks_and_completes_a_fetch(monkeypatch):
    from barnabas.replica.manager import ReplicaManager

    monkeypatch.setattr(replica_setup, "ReplicaManager", ReplicaManager)
    broker, outcomes = replica_setup.Broker(), []
    broker.manager.fetch(replica_setup.fetch_params(), [replica_setup.ask(0)], outcomes.append)
    assert outcomes == []
    broker.append()
    broker.settle()
    assert [outcome.records_bytes for outcome in outcomes] == [replica_setup.BATCH_BYTES]
    assert broker.partition().isr == (replica_setup.LOCAL_ID,)


def test_own_overrides_lists_the_serve_options_settings_before_the_users_overrides() -> None:
    from barnabas.cli.serve import own_overrides
    from barnabas.cli.serve_options import ServeOptions

    options = ServeOptions(data_dir="/d", listen="[::1]:9", overrides=("log.dirs=/e",))
    assert own_overrides(options, None) == ["log.dirs=/d", "listeners=PLAINTEXT://[::1]:9", "log.dirs=/e"]
    assert own_overrides(ServeOptions(ephemeral=True), "/scratch") == ["log.dirs=/scratch"]


def test_the_released_connection_methods_hold_back_let_go_and_copied_still_work() -> None:
    _, file = leased(b"records")
    bench = Bench()
    bench.connection.hold_back()
    bench.arrive(framed(b"request"))
    assert bench.handler.received == []
    bench.connection.let_go()
    bench.run()
    bench.poll(bench.loop.interest & EPOLLIN)
    assert (bench.connection.request_in_hand, bench.connection.requests_ahead) == (True, 0)
    assert bench.connection.copied([b"head ", FileSlice(file, 0, 7)]) == b"head records"


def test_the_released_registry_functions_compare_schemas():
    from google.protobuf.descriptor_pb2 import FileDescriptorProto

    from barnabas.registry.formats.json_compatibility import Node
    from barnabas.registry.formats.protobuf_compatibility import messages_by_name, problems

    def side(kind):
        field = {"name": "at", "number": 1, "type": "TYPE_MESSAGE", "type_name": ".other.Time"}
        own = FileDescriptorProto(message_type=[{"name": "Order", "field": [field]}])
        time = {"name": "Time", "field": [{"name": "value", "number": 1, "type": kind}]}
        return own, messages_by_name([FileDescriptorProto(package="other", message_type=[time]), own])

    assert not list(problems(*side("TYPE_INT32"), *side("TYPE_INT64")))
    assert len(list(problems(*side("TYPE_INT32"), *side("TYPE_STRING")))) == 1
    schema = {"items": {"type": "string"}, "$defs": {"id": {"type": "integer"}}}
    assert [one.schema["type"] for one in Node(schema, None).children()] == ["string", "integer"]


def test_the_released_search_of_a_quarantine_still_finds_batches():
    from barnabas.storage.quarantine import find_batches

    disk, batches = MemoryDisk(), [batch(base_offset=offset) for offset in range(3)]
    disk.make_dirs("/t-0")
    disk.open(f"/t-0/{0:020d}.log.1.quarantine", create=True).write_at(0, batches)
    assert find_batches(disk, "/t-0", 1, may_skip=False) == b"".join(batches[1:])
    assert find_batches(disk, "/t-0", 1, may_skip=True) == batches[1]


def test_the_released_ways_to_divide_work_still_do_the_work():
    from barnabas.coordinator.consumer.heartbeat import heartbeat
    from barnabas.coordinator.model.group import GroupClient
    from barnabas.coordinator.runtime.pacing import Pacer
    from barnabas.timing.steps import run_in_slices

    members, pacer = Members(), Pacer()
    request = m.ConsumerGroupHeartbeatRequest(
        group_id="g", member_id="a", member_epoch=members.join("a").member_epoch
    )
    groups, client = members.host.shard.consumers, GroupClient(client_id="c", host="/h")
    outcome = pacer.run(lambda: heartbeat(groups._core, client, request, 1, 0, pacer=pacer))
    assert (outcome.response.member_id, list(pacer.catch_up())) == ("a", [])
    assert [len(one.members) for one in groups.describe(["g", "unknown"])] == [1, 0]
    seen, calls = [], []
    run_in_slices((seen.append(number) for number in range(3)), calls.append, steps_max=2)
    assert seen == [0, 1]
    calls.pop()()
    assert (seen, calls) == ([0, 1, 2], [])


def test_the_released_size_of_a_topology_counts_its_entries():
    from barnabas.coordinator.streams.topology import topology_size

    assert topology_size(topology(subtopology("0", ["a", "b"]))) == 9


def test_the_released_checkpoint_writes_in_steps_still_write():
    machine = CleanerHarness()
    machine.log("t", 10)
    checkpoints = machine.manager.registry.checkpoints
    checkpoints.reopened += 1
    list(checkpoints.write_high_watermarks_in_steps(lambda logs: dict.fromkeys(logs, 7), is_needed=True))
    assert machine.text("/a/replication-offset-checkpoint") == "0\n1\nt 0 7\n"


def test_the_released_state_of_fetch_params_and_the_count_of_a_flush_still_work():
    from barnabas.net.output import OutputCounters, OutputQueue, Progress

    broker, params = replica_setup.Broker(), replica_setup.fetch_params()
    broker.append()
    params.cold_tries += 1
    assert (params.cold_tries, params.may_wait, replica_setup.fetch_params().cold_tries) == (1, True, 0)
    (result,), size, _ = broker.fetches.reader.read(params, [replica_setup.ask(0)], is_first=True)
    queue = OutputQueue(
        Bench().transport,
        staging=memoryview(bytearray(4096)),
        zero_copy_min_bytes=1000,
        counters=OutputCounters(),
    )
    for parts, sent in ([result.records], size), ([b"tail"], 4):
        queue.extend(parts)
        assert queue.flush(1 << 20) == (Progress.DONE, sent)
    assert queue.unreported_bytes == size + 4


def test_the_released_state_of_fetch_params_still_decides_how_a_read_waits():
    broker, params, asked = ColdBroker(), replica_setup.fetch_params(), replica_setup.ask(60)
    with pytest.raises(ColdReadError):
        broker.fetches.reader.read(params, [asked], is_first=True)
    params.may_wait = False
    with pytest.raises(ColdReadError):
        broker.partition().read(asked, params, 1000, True)
    params.cold_tries = 100
    results, size, _ = broker.fetches.reader.read(params, [asked], is_first=True)
    results[0].records.release()
    assert size > 0

    broker, parked = replica_setup.Broker(), []
    params.when_parked = lambda: parked.append(True)
    broker.fetches.fetch(params, [replica_setup.ask(0)], print)
    assert (parked, broker.parked) == ([True], 1)


def test_a_class_method_that_now_takes_a_timeline_is_still_one():
    class Mine(RetentionRules):
        pass

    rules = Mine.at_present(ManualClock(), trusts_future=True)
    assert type(rules.at_present(ManualClock(), trusts_future=False)) is Mine


def test_a_transport_without_the_newer_members_still_serves_a_connection(monkeypatch):
    for name in "reset_on_close", "retry_bytes", "tcp_state":
        monkeypatch.delattr(ScriptedTransport, name)
    bench = Bench()
    assert bench.connection.tcp_state() is None
    bench.connection.begin_stopping()
    assert bench.transport.is_closed


def test_a_wrapper_for_removed_parameters_has_the_signature_that_it_accepts():
    from barnabas.fetch.request import serve_fetch

    own = list(inspect.signature(serve_fetch.__wrapped__).parameters)
    assert sorted(inspect.signature(serve_fetch).parameters) == sorted([*own, "asked"])
    with pytest.raises(TypeError):
        check_calls(serve_fetch, [(f"renamed_{name}", "POSITIONAL_OR_KEYWORD", True) for name in own])


@pytest.mark.parametrize("how", ["class", "subclass", "mixin"])
def test_a_replacement_for_read_with_the_released_signature_still_serves_a_cold_fetch(monkeypatch, how):
    original, attempts = FetchReader.read, []

    def read(self, params, requests, *, is_first, counted=True, records_bytes=0):
        attempts.append(self.withheld[0])
        return original(
            self, params, requests, is_first=is_first, counted=counted, records_bytes=records_bytes
        )

    if how == "class":
        monkeypatch.setattr(FetchReader, "read", read)
    elif how == "subclass":
        monkeypatch.setattr("barnabas.fetch.service.FetchReader", type("Own", (FetchReader,), {"read": read}))
    else:
        bases = type("Mixin", (), {"read": read}), FetchReader
        monkeypatch.setattr("barnabas.fetch.service.FetchReader", type("Own", bases, {}))
    reader, params = ColdBroker().fetches.reader, replica_setup.fetch_params()
    with pytest.raises(ColdReadError):
        reader.current_read(params, [replica_setup.ask(60)], attempt=reader.first_attempt(), is_first=True)
    results, size, _ = reader.current_read(
        params, [replica_setup.ask(60)], attempt=ReadAttempt(), is_first=True
    )
    results[0].records.release()
    assert (size > 0, reader.withheld) == (True, None)

    broker, outcomes = replica_setup.Broker(), []
    broker.fetches.fetch(params, [replica_setup.ask(0)], outcomes.append)
    broker.append()
    broker.settle()
    assert ([one.records_bytes for one in outcomes], len(attempts)) == ([replica_setup.BATCH_BYTES], 4)


@pytest.mark.parametrize("duplicate", [copy.copy, copy.deepcopy])
def test_a_copy_of_fetch_params_has_the_released_attributes(duplicate):
    params = replica_setup.fetch_params()
    params.checked, params.cold_tries, params.may_wait, params.when_parked = {1: 2}, 3, False, print
    made = duplicate(params)
    params.cold_tries = 4
    assert (made.checked, made.cold_tries, made.may_wait, made.when_parked) == ({1: 2}, 3, False, print)
    assert made.max_bytes == params.max_bytes


@pytest.mark.parametrize("passes_keywords", [False, True])
def test_a_replacement_for_read_that_makes_its_own_parameters_still_explains(monkeypatch, passes_keywords):
    from barnabas.admin_socket.explain.partition import explain_fetch

    def explained():
        reader, asked = broker.fetches.reader, [replica_setup.ask(0)]
        return explain_fetch(reader, broker.manager.partitions, replica_setup.fetch_params(), asked, 0).steps

    def older(self, params, requests, *, is_first, counted=True, records_bytes=0):
        return original(self, replica_setup.fetch_params(), requests, is_first=is_first)

    def newer(self, params, requests, **keywords):
        assert keywords["trace"]
        return original(self, replica_setup.fetch_params(), requests, **keywords)

    broker, original = replica_setup.Broker(), FetchReader.read
    broker.append()
    expected = explained()
    monkeypatch.setattr(FetchReader, "read", newer if passes_keywords else older)
    assert explained() == expected
