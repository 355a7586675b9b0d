"""Real serializers write records whose schemas have references, and read them after a `kill -9`."""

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
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.json_format import MessageToDict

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


def test_confluent_kafka(kafka):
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


def test_franz_go(kafka):
    try:
        program = toolchain.built_go(HERE / "registry_go")
    except toolchain.ToolchainMissingError as error:
        toolchain.unavailable(str(error))
    written = bytes.fromhex(output(program, kafka.schema_registry_url, "encode", json.dumps(ORDER)))
    data = across_a_kill(kafka, "go", written)
    assert json.loads(output(program, kafka.schema_registry_url, "decode", data.hex())) == ORDER


@pytest.mark.java
@pytest.mark.slow
def test_spring_cloud_stream(kafka):
    try:
        classes = toolchain.compiled_java(HERE / "registry_java", toolchain.registry_classpath)
    except toolchain.ToolchainMissingError as error:
        toolchain.unavailable(str(error))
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
