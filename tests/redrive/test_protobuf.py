"""Protobuf without a registry, from .proto files and descriptor sets."""

import json
import random
import subprocess
import sys
from importlib.resources import files

import pytest

from barnabas.operations.registry.errors import DataError
from barnabas.operations.registry.formats.protobuf_files import LocalMessages
from barnabas.testing import KafkaBroker, StartupError
from harness.console import Visitor
from harness.waiting import wait_until
from tests.redrive.letters import editor, form_of, run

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


@pytest.mark.extended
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


def service(package, note="string text = 1;"):
    head = f'syntax = "proto3"; package {package};'
    return {
        "order.proto": f'{head} import "common.proto"; message Order {{ string item = 1; Note note = 2; }}',
        "common.proto": f"{head} message Note {{ {note} }}",
    }


def under(folder, texts):
    return {f"{folder}/{name}": text for name, text in texts.items()}


def folder_of(path, texts):
    for name, text in texts.items():
        (path / name).parent.mkdir(parents=True, exist_ok=True)
        (path / name).write_bytes(text if isinstance(text, bytes) else text.encode())
    return path


SHOP, GOOGLE = service("shop"), files("grpc_tools") / "_proto/google/protobuf"
NOTE = "message Note { string text = 1; }"
FOLDERS = {
    "two services": under("billing", service("billing", "int32 n = 1;")) | under("shop", SHOP),
    "a shared copy": under("a", SHOP) | under("b", SHOP),
    "a stale build": under("x/main/proto", SHOP) | under("target/classes", service("shop", "int32 n = 1;")),
    "no copy in out": under("out", {"all.proto": SHOP["order.proto"].replace('import "common.proto";', NOTE)})
    | {"in/notes.proto": SHOP["common.proto"]},
    "another module": {
        "a/proto/order.proto": SHOP["order.proto"],
        "b/proto/common.proto": SHOP["common.proto"],
    },
    "vendored": under(
        "third_party/google/protobuf", {"timestamp.proto": (GOOGLE / "timestamp.proto").read_text()}
    )
    | SHOP
    | FILES
    | {"shop/order.proto": FILES["shop/order.proto"].replace("Order", "Other")},
    "broken neighbours": SHOP
    | {"old/a b.proto": "mesage", "old/c.proto": 'import "gone.proto"; message C { required Gone g = 1; }'},
    "google/rpc": SHOP
    | {
        "order.proto": """syntax = "proto3"; package shop; import "common.proto";
            import "google/rpc/status.proto"; import "google/longrunning/operations.proto";
            message Order { string item = 1; Note note = 2; google.rpc.Status status = 3;
                            google.longrunning.Operation operation = 4; }"""
    },
    "from a Mac": SHOP | {"._order.proto": b"\0\5\x16\7\0\2", ".git/x.proto": "broken"},
    "from Windows": {
        name.upper(): text.replace(";", "; // x\r\n").encode("utf-16") for name, text in SHOP.items()
    },
    "ISO 8859-1 in comments": {
        name: b"// caf\xe9\n/* \xe9\n*/" + text.encode() for name, text in SHOP.items()
    },
    "features": {
        "order.proto": """edition = "2023"; package shop;
            import "google/protobuf/go_features.proto"; import "google/protobuf/java_features.proto";
            option features.(pb.go).api_level = API_OPAQUE;
            option features.(pb.java).legacy_closed_enum = true;
            message Order { string item = 1; Note note = 2; } message Note { string text = 1; }"""
    },
}


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("name", FOLDERS)
def test_folders_as_teams_have_them(tmp_path, name):
    messages = LocalMessages([folder_of(tmp_path, FOLDERS[name])])
    assert messages.find("shop.Order").decode(b"\n\3tea\x12\3\n\1a") == '{"item":"tea","note":{"text":"a"}}'
    assert not [one for one in messages.names if one.startswith(("pb.", "google."))]


@pytest.mark.parametrize(("encoding", "line"), [("latin-1", 2), ("utf-32", 1)])
def test_a_file_that_is_not_text_is_skipped_with_its_line(tmp_path, encoding, line):
    text = 'syntax = "proto2";\nmessage Cafe { optional string name = 1 [default = "// café"]; }'
    folder_of(tmp_path, SHOP | {"cafe.proto": text.encode(encoding)})
    problem = f"cafe.proto: line {line} is not UTF-8 text; save the file as UTF-8"
    messages = LocalMessages([tmp_path])
    assert (messages.problems, "shop.Order" in messages.names) == ([problem], True)
    with pytest.raises(ValueError, match=problem):
        LocalMessages([tmp_path / "cafe.proto"])


def test_a_syntax_error_names_the_line_that_is_not_text(tmp_path):
    folder_of(tmp_path, {"a.proto": b'syntax = "proto3";\nmessage A { Gr\xf6\xdfe a = 1; }'})
    with pytest.raises(ValueError, match=r'"Gr\?e" is not defined.*line 2 is not UTF-8 text'):
        LocalMessages([tmp_path / "a.proto"])


def test_linked_folders_are_read_once(tmp_path):
    folder_of(
        tmp_path, {"v1/order.proto": FILES["shop/order.proto"], "v2/money.proto": FILES["common/money.proto"]}
    )
    (tmp_path / "all/libs").mkdir(parents=True)
    for name, target in {"shop": "v1", "libs/common": "v2", "loop": "all", "a": ".", "x.proto": "no"}.items():
        (tmp_path / "all" / name).symlink_to(tmp_path / target)
    messages = LocalMessages([tmp_path / "all"])
    assert (messages.find("Order").decode(ORDER), messages.problems, messages.is_current) == (TEXT, [], True)


def test_conflicts_and_errors_name_the_users_files(tmp_path):
    folder_of(tmp_path, under("a", SHOP) | under("b", service("shop", "int32 n = 1;")))
    with pytest.raises(ValueError, match=r"different definitions in a/order\.proto and b/order\.proto"):
        LocalMessages([tmp_path]).find("Order")
    (tmp_path / "b/common.proto").write_text('syntax = "proto3";\nmesage')
    with pytest.raises(ValueError, match=r"^b/common\.proto:2:1") as caught:
        LocalMessages([tmp_path]).find("Order")
    assert "line 1" not in str(caught.value)


@pytest.mark.extended
def test_produce_encodes_and_an_edit_shows_zero_values(kafka, topic, protos, tmp_path, monkeypatch):
    name, options = topic(), f"--proto {protos} --value-message Money"
    assert run(kafka, f"produce {name} {options}", text='{}\n{"cents": 5}\n').exit_code == 0
    assert "line 1: the value does not fit" in run(kafka, f"produce {name} {options}", text='{"x": 1}').stderr
    assert run(kafka, f"produce {name} {options} --value-subject s").exit_code == 2
    lines = run(kafka, f"consume {name} --offset 1 --exit-at-end -o json {options}").stdout
    assert run(kafka, f"produce {name} --input json {options}", text=lines).exit_code == 0
    assert (
        run(
            kafka, f"resend {name} 0 0 {options} --value-file -", text='{"cents": 6}\r\n'.encode("utf-16")
        ).exit_code
        == 0
    )
    shown = editor(monkeypatch, tmp_path, ('"cents": 0', '"cent": 7'), ('"cent":', '"cents":'))
    assert run(kafka, f"resend {name} 0 0 {options} --edit").exit_code == 0
    assert shown()[0] == '{\n  "cents": 0\n}\n'
    assert 'no field named "cent"' in shown()[1].splitlines()[0]
    assert [one.value for one in kafka.records(name)] == [b"", b"\x08\5", b"\x08\5", b"\x08\6", b"\x08\7"]


@pytest.mark.extended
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
        assert form["value"] == json.dumps(json.loads(TEXT), indent=2).replace("\n", "\r\n")
        assert get("/resend?topic=t", form | {"value": '{"id": "c"}', "key": '{"cents": 2}'})[0] == 303
        edited = [(one.key, one.value) for one in kafka.records("t")[4:]]
        assert edited == [(b"\x08\1", b"\n\1b"), (b"\x08\2", b"\n\1c")]

        assert get("/records?topic=t&value=1970")[1].count("1970-01-01T") == 2
        assert "1970-01-01T" not in get("/records?topic=t&value_message=-")[1]
        (protos / "draft.proto").write_text("broken")
        assert "a file is skipped: draft.proto:1" in run(kafka, f"{consume} --value-message Order").stderr
        page = get("/produce?topic=t")[1]
        assert all(text in page for text in ('value=".Order" selected', "skipped: draft.proto:1"))
        assert get.submit("/produce?topic=t", {"value": TEXT, "value_encoding": ".Order"})[0] == 303
        assert kafka.records("t")[-1].value == ORDER
        (protos / "draft.proto").unlink()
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
