"""Protobuf without a registry, from .proto files and descriptor sets."""

import json
import random
import subprocess
import sys
from importlib.resources import files

import pytest

from barnabas.registry.errors import DataError
from barnabas.registry.formats.protobuf_files import LocalMessages
from barnabas.testing import KafkaBroker, StartupError
from harness.console import Visitor
from harness.waiting import wait_until
from tests.redrive.letters import form_of, run

FILES = {
    "shop/order.proto": """
        syntax = "proto3"; package shop;
        import "common/money.proto"; import "google/protobuf/timestamp.proto";
        message Order { string id = 1; common.Money total = 2; google.protobuf.Timestamp at = 3; }
    """,
    "common/money.proto": 'syntax = "proto3"; package common; message Money { int32 cents = 1; }',
}
ORDER, TEXT = b"\n\1a\x12\2\x08\5\x1a\0", '{"id":"a","total":{"cents":5},"at":"1970-01-01T00:00:00Z"}'


@pytest.fixture
def protos(tmp_path):
    for name, text in FILES.items():
        (tmp_path / "protos" / name).parent.mkdir(parents=True)
        (tmp_path / "protos" / name).write_text(text)
    return tmp_path / "protos"


def descriptor_set(protos, name, *arguments):
    include = files("grpc_tools") / "_proto"
    command = [sys.executable, "-m", "grpc_tools.protoc", "-I.", f"-I{include}", f"-o../{name}", *arguments]
    subprocess.run(command, cwd=protos, check=True)
    return protos.parent / name


def test_a_file_a_folder_and_a_descriptor_set_decode_alike(protos):
    for paths in (
        [protos / "shop/order.proto"],
        [protos, protos / "common/money.proto"],
        [descriptor_set(protos, "all.desc", "--include_imports", "shop/order.proto")],
        [descriptor_set(protos, "own.binpb", *FILES)],
    ):
        message = LocalMessages(paths).find("Order")
        assert message.decode(ORDER) == message.decode(b"\0\0\0\0\7\0" + ORDER) == TEXT
    generator = random.Random(1)
    for _ in range(2000):
        data = bytes(generator.choices([*ORDER, 0, 255], k=generator.randrange(12)))
        try:
            text = message.decode(data)
        except DataError:
            continue
        assert message.decode(message.encode(text, data)) == text


def test_bad_files_get_a_reason(protos):
    (protos / "empty").mkdir()
    (protos / "text.txt").write_text("hello")
    (protos / "broken.proto").write_text('syntax = "proto3";\nimport "gone.proto";\nmessage A { B b = 1; }')
    for path, reason in (
        (protos / "empty", "no Protobuf message"),
        (protos / "text.txt", "no descriptor set"),
        (protos / "broken.proto", "gone.proto was not found.*broken.proto:3"),
        (descriptor_set(protos, "part.desc", "shop/order.proto"), "--include_imports"),
    ):
        with pytest.raises(ValueError, match=reason):
            LocalMessages([path])


def test_the_commands_and_the_console_decode_and_edit(protos):
    config = {
        "console.protobuf.paths": str(protos),
        "console.protobuf.messages": "t=Order, t:key=common.Money",
    }
    with KafkaBroker(console=True, config=config) as kafka:
        kafka.produce("t", ORDER, b"\xff", None, ORDER + b"\x78\1", key=b"\x08\1")
        consume, get = (
            f"consume t --from-beginning --exit-at-end --proto {protos}",
            Visitor(kafka.console_url),
        )
        assert "choose from common.Money, shop.Order" in run(kafka, consume).stderr
        done = run(kafka, f"{consume} --value-message Order --key-message Money -o json")
        lines = [json.loads(line) for line in done.stdout.splitlines()]
        assert (lines[0]["key"], lines[0]["value"], lines[2]["value"]) == (
            {"cents": 1},
            json.loads(TEXT),
            None,
        )
        assert "it is no shop.Order" in lines[1]["value_error"]
        assert "@wire" in lines[3]["value"]

        run(kafka, f"resend t 0 0 --proto {protos} --value-message Order --value", '{"id": "b"}')
        form = form_of(get, "/resend?topic=t")
        assert form["value"] == TEXT
        assert get("/resend?topic=t", form | {"value": '{"id": "c"}', "key": '{"cents": 2}'})[0] == 303
        edited = [(one.key, one.value) for one in kafka.records("t")[4:]]
        assert edited == [(b"\x08\1", b"\n\1b"), (b"\x08\2", b"\n\1c")]

        assert get("/records?topic=t&value=1970")[1].count("1970-01-01T") == 2
        assert "1970-01-01T" not in get("/records?topic=t&value_message=-")[1]
        money = protos / "common/money.proto"
        money.write_text("broken")
        assert "files are not loaded: common/money.proto:1" in get("/records?topic=t")[1]
        money.write_text(FILES["common/money.proto"].replace("cents", "pennies"))
        wait_until(lambda: "pennies" in get("/record?topic=t")[1], "the changed file")


@pytest.mark.parametrize(
    ("key", "text"), [("paths", "/no/such.proto"), ("messages", "t"), ("messages", "t=A")]
)
def test_a_wrong_setting_is_refused(key, text):
    with (
        pytest.raises(StartupError, match=f"console.protobuf.{key}"),
        KafkaBroker(console=True, config={f"console.protobuf.{key}": text}),
    ):
        pass
