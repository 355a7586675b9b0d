"""Real serializers write and read records whose schemas have references, some across a `kill -9`."""

import base64
import json
import subprocess
from pathlib import Path

import pytest
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pool, message_factory
from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet
from google.protobuf.json_format import MessageToDict, ParseDict

from barnabas.operations.registry.formats import protoc
from barnabas.testing import KafkaBroker
from harness import toolchain
from tests.registry.memory import record, text

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]
HERE = Path(__file__).parent
ORDER = {"customer": {"name": "Zoë"}}
CUSTOMER = record("shop.Customer", name="string")


@pytest.fixture(scope="module")
def kafka():
    with KafkaBroker(schema_registry=True) as broker:
        yield broker


def across_a_kill(kafka, topic, data):
    kafka.produce(topic, data)
    kafka.kill()
    kafka.restart()
    assert kafka.schemas.values(topic) == [ORDER]
    return kafka.records(topic)[0].value


def order_class():
    pool = descriptor_pool.DescriptorPool()
    name, customer = {"name": "name", "type": "TYPE_STRING"}, {"name": "customer", "type_name": ".Customer"}
    for file, imports, messages in (
        ("shop/customer.proto", [], [{"name": "Customer", "field": [name | {"number": 1}]}]),
        (
            "order.proto",
            ["shop/customer.proto"],
            [{"name": "Spare"}, {"name": "Order", "field": [customer | {"number": 1}]}],
        ),
    ):
        described = FileDescriptorProto(name=file, syntax="proto3", dependency=imports, message_type=messages)
        pool.AddSerializedFile(described.SerializeToString())
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("Order"))


def test_confluent_kafka_reads_avro_json_and_protobuf_with_references_after_a_kill(kafka):
    def client():
        return SchemaRegistryClient({"url": kafka.schema_registry_url})

    def referring(kind, schema, name, referenced):
        client().register_schema(name, Schema(text(referenced), kind))
        return Schema(text(schema), kind, [SchemaReference(name, name, 1)])

    avro = referring("AVRO", record("Order", customer="shop.Customer"), "shop.Customer", CUSTOMER)
    customer = {"type": "object", "properties": {"name": {"type": "string"}}}
    plain = referring(
        "JSON", {"title": "Order", "properties": {"customer": {"$ref": "c.json"}}}, "c.json", customer
    )
    message = order_class()
    contexts = {topic: SerializationContext(topic, MessageField.VALUE) for topic in ("avro", "json", "proto")}
    kafka.produce("avro", AvroSerializer(client(), avro)(ORDER, contexts["avro"]))
    kafka.produce("json", JSONSerializer(plain, client())(ORDER, contexts["json"]))
    across_a_kill(kafka, "proto", ProtobufSerializer(message, client())(message(**ORDER), contexts["proto"]))
    data = {topic: kafka.records(topic)[0].value for topic in contexts}
    assert AvroDeserializer(client())(data["avro"], contexts["avro"]) == ORDER
    assert JSONDeserializer(None, schema_registry_client=client())(data["json"], contexts["json"]) == ORDER
    latest = ProtobufDeserializer(message, {"use.latest.version": True}, client())
    assert MessageToDict(latest(data["proto"], contexts["proto"])) == ORDER
    for topic, name in (("avro", None), ("proto", "Order")):
        assert kafka.schemas.encode(f"{topic}-value", ORDER, message=name) == data[topic]


def output(*command):
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()[-1]


def test_franz_go_decodes_its_record_after_a_broker_kill(kafka):
    program = tool(toolchain.built_go, HERE / "registry_go")
    written = bytes.fromhex(output(program, kafka.schema_registry_url, "encode", json.dumps(ORDER)))
    data = across_a_kill(kafka, "go", written)
    assert json.loads(output(program, kafka.schema_registry_url, "decode", data.hex())) == ORDER


MONEY = 'syntax = "proto3"; package shop; message Money { int32 cents = 1; map<string, int32> taxes = 2; }'
SHOP = """syntax = "proto3"; package shop;
import "shop/money.proto"; import "google/protobuf/timestamp.proto";
message Order {
  map<string, string> labels = 1; map<int32, Money> lines = 2; optional google.protobuf.Timestamp at = 3;
  message Paid { Money total = 1; }
  message Refunded { oneof cause { string why = 2; int32 code = 3; } }
}"""
EVENTS = [
    {
        "name": "shop.Order",
        "value": {"labels": {"a": "é"}, "lines": {"7": {"taxes": {"vat": 2}}}, "at": "2026-01-31T10:00:00Z"},
    },
    {"name": "shop.Order.Paid", "value": {"total": {"cents": 5}}},
    {"name": "shop.Order.Refunded", "value": {"why": "late"}},
]
VALUES = [one["value"] for one in EVENTS]
DECLARED_MAPS = """syntax = "proto3";
package shop;

import "shop/money.proto";
import "google/protobuf/timestamp.proto";

message Order {
  repeated .shop.Order.LabelsEntry labels = 1;
  repeated .shop.Order.LinesEntry lines = 2;
  optional .google.protobuf.Timestamp at = 3;

  message LabelsEntry { option map_entry = true; string key = 1; string value = 2; }
  message LinesEntry { option map_entry = true; int32 key = 1; .shop.Money value = 2; }
  message Paid { .shop.Money total = 1; }
  message Refunded { oneof cause { string why = 2; int32 code = 3; } }
}
"""
"""The form in which Confluent's Java serializer, which is not on Maven Central, sends the same file."""


@pytest.fixture(scope="module")
def files():
    return protoc.compile_text(SHOP, {"shop/money.proto": MONEY}).files


def as_java(kafka, subject, schema):
    kafka.schemas.register("java-money", MONEY)
    kafka.schemas.register(subject, schema, references={"shop/money.proto": "java-money"})
    return [kafka.schemas.encode(subject, one["value"], message=one["name"]) for one in EVENTS]


@pytest.fixture(scope="module")
def java_records(kafka):
    return as_java(kafka, "java-events", DECLARED_MAPS)


def tool(build, *arguments):
    try:
        return build(*arguments)
    except toolchain.ToolchainMissingError as error:
        toolchain.unavailable(str(error))


def exchange(kafka, command, topic, files, write, read):
    """Have a client write messages, and read its own records and then others. Return both results.

    The job has the registry's `url`, the `topic`, the `files` as a descriptor set, the messages to `write`
    by `name` and `value`, and the records to `read`. Bytes are in base64.
    """
    job = {"url": kafka.schema_registry_url, "topic": topic, "write": write, "read": read}
    job["files"] = FileDescriptorSet(file=files).SerializeToString()
    result = json.loads(output(*command, json.dumps(job, default=lambda one: base64.b64encode(one).decode())))
    return [base64.b64decode(one) for one in result["written"]], result["read"]


@pytest.mark.extended
def test_confluents_python_client_exchanges_protobuf_maps_and_nested_messages(kafka, files, java_records):
    pool, context = descriptor_pool.DescriptorPool(), SerializationContext("python", MessageField.VALUE)
    for one in files:
        pool.AddSerializedFile(one.SerializeToString())
    client = SchemaRegistryClient({"url": kafka.schema_registry_url})
    for event, theirs in zip(EVENTS, java_records, strict=True):
        kind = message_factory.GetMessageClass(pool.FindMessageTypeByName(event["name"]))
        data = ProtobufSerializer(kind, client)(ParseDict(event["value"], kind()), context)
        assert (kafka.schemas.decode(data), data[5:]) == (event["value"], theirs[5:])
        for one in (data, theirs):
            assert MessageToDict(ProtobufDeserializer(kind, {}, client)(one, context)) == event["value"]


@pytest.mark.slow
def test_confluents_go_client_exchanges_protobuf_maps_and_nested_messages(kafka, files):
    """It cannot parse an explicit map entry, which stays in Java's schema if a nested message follows it."""
    head, labels, lines, *rest = DECLARED_MAPS.removesuffix("}\n").split("  message ")
    java_records = as_java(kafka, "java-maps-last", "message ".join([head, *rest, labels, lines]) + "}")
    program = tool(toolchain.built_go, HERE / "registry_confluent_go")
    written, read = exchange(kafka, [program], "go-events", files, EVENTS, java_records)
    assert ([kafka.schemas.decode(one) for one in written], read) == (VALUES, EVENTS * 2)


@pytest.mark.slow
def test_confluents_node_client_exchanges_protobuf_maps_and_nested_messages(kafka, files, java_records):
    """Its message indexes skip map entries, so it cannot read a nested message that Java wrote."""
    program = tool(toolchain.installed_node, HERE / "registry_node", "clients")
    written, read = exchange(kafka, ["node", program, "confluent"], "node", files, EVENTS, java_records[:1])
    assert ([kafka.schemas.decode(one) for one in written], read) == (VALUES, EVENTS + EVENTS[:1])
    assert written[2][5:8] == b"\4\0\2"


@pytest.mark.slow
def test_kafkajs_exchanges_avro_json_and_protobuf_records_with_references(kafka):
    program = tool(toolchain.installed_node, HERE / "registry_node", "clients")
    labelled = {"labels": {"a": "é"}} | ORDER
    schemas = {
        "AVRO": (
            "shop.Customer",
            CUSTOMER,
            record("shop.Order", labels={"type": "map", "values": "string"}, customer="shop.Customer"),
        ),
        "JSON": (
            "urn:shop:c",
            {"$id": "urn:shop:c", "type": "object"},
            {"type": "object", "properties": {"customer": {"$ref": "urn:shop:c"}}},
        ),
        "PROTOBUF": (
            "c.proto",
            'syntax = "proto3"; message Customer { string name = 1; }',
            'syntax = "proto3"; import "c.proto"; '
            "message Order { map<string, string> labels = 1; Customer customer = 2; }",
        ),
    }
    write, read = [], []
    for kind, (name, referenced, schema) in schemas.items():
        write.append(
            {
                "type": kind,
                "name": name,
                "referenced": text(referenced),
                "schema": text(schema),
                "value": labelled,
            }
        )
        kafka.schemas.register(f"own-{name}", referenced, schema_type=kind)
        kafka.schemas.register(f"own-{kind}", schema, schema_type=kind, references={name: f"own-{name}"})
        read.append(kafka.schemas.encode(f"own-{kind}", labelled))
    written, values = exchange(kafka, ["node", program, "kafkajs"], "kafkajs", [], write, read)
    assert ([kafka.schemas.decode(one) for one in written], values) == ([labelled] * 3, [labelled] * 6)


@pytest.mark.java
@pytest.mark.slow
def test_spring_cloud_stream_decodes_its_avro_record_after_a_broker_kill(kafka):
    classes = tool(toolchain.compiled_java, HERE / "registry_java", toolchain.registry_classpath)
    java = [
        toolchain.java_command(),
        *toolchain.JVM_FLAGS,
        "-Dfile.encoding=UTF-8",
        "-Dstdout.encoding=UTF-8",
    ]
    java += [
        "-cp",
        f"{toolchain.registry_classpath()}:{classes}",
        "AvroSerializer",
        kafka.schema_registry_url,
    ]
    kafka.schemas.register("java-customer", CUSTOMER)
    schema = record("JavaOrder", customer="shop.Customer")
    kafka.schemas.register("java-value", schema, references={"shop.Customer": "java-customer"})
    content_type, payload = output(*java, "encode", kafka.schemas.encode("java-value", ORDER).hex()).split()
    assert content_type == "application/vnd.javaorder.v1+avro"
    header = kafka.schemas.encode("javaorder", ORDER)[:5]
    data = across_a_kill(kafka, "java", header + bytes.fromhex(payload))
    assert json.loads(output(*java, "decode", content_type, data[5:].hex())) == ORDER
