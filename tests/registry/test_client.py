"""The registry client and `barnabas schemas` on registries that are busy, or that differ from ours."""

import json
import time
from urllib.parse import parse_qs, unquote

import pytest
from click.testing import CliRunner

from barnabas.cli.root import root
from barnabas.operations.registry import client as client_module
from barnabas.operations.registry.client import RegistryClient
from barnabas.operations.registry.errors import Code, RegistryError
from barnabas.operations.registry.login import registry_urls
from barnabas.operations.registry.model import AVRO, JSON
from barnabas.operations.registry.schema_files import read_schema
from barnabas.operations.registry.subjects import Subjects
from tests.registry.memory import Memory, record, stored, text
from tests.security.http_server import serving


@pytest.fixture(autouse=True)
def no_backoff(monkeypatch):
    monkeypatch.setattr(time, "sleep", lambda _: None)


def respond_as(api, request):
    found = api(request.command, request.path, request.body or None)
    if isinstance(found, Code):
        return RegistryError(found, "").status, json.dumps({"error_code": found, "message": api.message})
    return 200, json.dumps(found)


@pytest.fixture
def run(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for kind in "int", "long", "string", "nothing":
        (tmp_path / f"{kind}.avsc").write_text(text(record(id=kind)))

    def invoke(url, *arguments, code=0):
        line = ["schemas", *arguments, "--schema-registry", url]
        done = CliRunner().invoke(root, line, catch_exceptions=False)
        assert done.exit_code == code, done.output
        return done.output

    return invoke


@pytest.mark.parametrize("status", [408, 429, 500, 502, 503, 504])
@pytest.mark.parametrize("method", ["GET", "POST"])
def test_a_transient_status_is_retried(status, method):
    with serving(lambda _: (status, "busy") if len(server.requests) < 5 else (200, "[1]")) as server:
        assert RegistryClient(server.url).request(method, "/", {}) == [1]
    assert [one.body for one in server.requests] == [b"{}"] * 5


@pytest.mark.parametrize(
    ("status", "body", "code", "message"),
    [
        (404, '{"error_code": 40401, "message": "no subject"}', 40401, "no subject"),
        (404, '"Not Found"', 404, "HTTP 404, but not as a schema registry"),
        (401, '{"message": "Unauthorized"}', 401, "Unauthorized; set its login"),
        (422, '{"error_code": 422, "message": [{"msg": "Field required"}]}', 422, "Field required"),
        (200, "<html>", 500, "HTTP 200, but not as a schema registry"),
    ],
)
def test_another_error_keeps_its_status_and_is_neither_retried_nor_sent_elsewhere(
    status, body, code, message
):
    with serving(lambda _: (status, body)) as server, pytest.raises(RegistryError, match=message) as caught:
        RegistryClient(f"{server.url},{server.url}/second").request("GET", "/")
    assert (caught.value.code, len(server.requests)) == (code, 1)


def test_a_lasting_429_fails_at_once_for_a_while_and_is_then_tried_again(monkeypatch):
    busy = (429, '{"error_code": 42901, "message": "slow down"}')
    with serving(lambda _: busy if len(server.requests) <= 5 else (200, "[]")) as server:
        client = RegistryClient(server.url)
        for _ in range(2):
            with pytest.raises(RegistryError, match="HTTP 429 after 4 retries: slow down") as caught:
                client.request("GET", "/")
            assert (caught.value.status, len(server.requests)) == (503, 5)
        later_s = time.monotonic() + client_module._RETRY_AFTER_S
        monkeypatch.setattr(time, "monotonic", lambda: later_s)
        assert client.request("GET", "/") == []


def test_a_list_moves_on_to_the_next_url_and_stays_there(run):
    with serving(lambda _: (503, "")) as busy, serving(lambda _: (200, "[]")) as working:
        client = RegistryClient(f"{busy.url},{working.url}")
        assert [client.request("GET", "/") for _ in range(3)] == [[]] * 3
        assert (len(busy.requests), len(working.requests)) == (5, 3)
        assert run(f"{busy.url}/a, {busy.url}/b", "list", code=1).count("HTTP 503") == 2


@pytest.mark.parametrize(
    ("given", "found"),
    [
        ("a:1,b:2", ["a:1", "b:2"]),
        (" http://a:1 , https://b/path, ", ["a:1", "b"]),
        ("http://[::1]:1,http://ann:x@b:2", ["[::1]:1", "ann:x@b:2"]),
        ("http://ann:12,x@y@a:1,b:2", ["ann:12,x@y@a:1", "b:2"]),
    ],
)
def test_commas_separate_urls_except_in_a_password(given, found):
    assert [url.netloc for url in registry_urls(given)] == found


@pytest.mark.parametrize(
    "password", ["hush/x", "hush#x", "hush?x", "[hush]", "77/hush", "77/x,hush", "77#hush", "hush℀"]
)
def test_a_malformed_url_is_refused_without_any_part_of_its_password(run, password):
    for url in f"http://ann:{password}@a.invalid", f"http://a.invalid,http://ann:{password}@b.invalid":
        printed = run(url, "list", code=2)
        assert "expected http://HOST:PORT" in printed
        assert not any(part in printed for part in ("hush", "77"))


@pytest.mark.parametrize("arguments", [("delete", "s"), ("delete", "s", "1", "--permanent"), ()])
def test_a_deletion_whose_first_response_was_lost_succeeds(run, arguments):
    api, seen = Memory(), set()
    api.add("s", record(id="int"))
    api("PUT", "/config/s", {"compatibility": "NONE"})

    def respond(request):
        response = respond_as(api, request)
        is_lost = request.command == "DELETE" and request.path not in seen
        seen.add(request.command == "DELETE" and request.path)
        return (504, "") if is_lost else response

    with serving(respond) as server:
        if arguments:
            assert run(server.url, *arguments, "--confirm", "s").startswith("deleted")
        else:
            assert "the registry's level" in run(server.url, "compatibility", "s", "--unset")


def test_check_works_on_a_registry_that_responds_as_karapace_does(run):
    api = Memory()

    def respond(request):
        if not request.path.startswith("/compatibility"):
            return respond_as(api, request)
        if request.path.endswith("/versions?verbose=true"):
            return 404, '"Not Found"'
        if b"nothing" in request.body:
            return 422, '{"error_code": 42201, "message": "Invalid AVRO schema"}'
        if not api.state.subjects:
            return 404, '{"error_code": 40402, "message": "Version latest not found."}'
        return respond_as(api, request)

    with serving(respond) as server:
        assert "compatible with s" in run(server.url, "check", "s", "int.avsc")
        assert "Invalid AVRO schema" in run(server.url, "check", "s", "nothing.avsc", code=1)
        run(server.url, "register", "s", "int.avsc")
        run(server.url, "check", "s", "long.avsc")
        assert "cannot be read as string" in run(server.url, "check", "s", "string.avsc", code=3)
        assert "Invalid AVRO schema" in run(server.url, "check", "s", "nothing.avsc", code=1)


@pytest.mark.parametrize(
    "subject",
    [".", "..", " a ", "a/../b", "a+b%2F?#;", "a\xa0b", "a\u200b", ":*:a", "é" * 1001, ""],
    ids=range(10),
)
def test_every_listed_subject_works_in_every_command(run, subject):
    api = Memory([stored(subject, 1, 1, text(record(id="int")))])
    with serving(lambda request: respond_as(api, request)) as server:
        assert json.loads(run(server.url, "list", "-o", "json")) == [subject]
        assert json.loads(run(server.url, "show", subject)) == record(id="int")
        run(server.url, "check", subject, "string.avsc", code=3)
        assert "version 2" in run(server.url, "register", subject, "long.avsc")
        assert '"long"' in run(server.url, "diff", subject)
        assert RegistryClient(server.url).encoder(subject)('{"id": 1}') == b"\0\0\0\0\2\2"
        run(server.url, "compatibility", subject, "--set", "NONE", code=0 if subject else 1)
        assert run(server.url, "compatibility") == "BACKWARD\n"
        run(server.url, "compatibility", subject, "--unset")
        run(server.url, "delete", subject, "--confirm", subject, "--permanent")
        assert run(server.url, "list") == ""


def test_a_subject_in_a_context_has_that_contexts_ids_references_and_level():
    reference = {"name": "R", "subject": "part", "version": 1}
    documents = {
        "/subjects/:.a:s/versions/latest": {"id": 1, "schema": '"R"', "references": [reference]},
        "/schemas/ids/1?subject=:.a:": {"schema": '"R"', "references": [reference]},
        "/schemas/ids/1": {"schema": '"string"'},
        "/subjects/:.a:part/versions/1?deleted=true": {"id": 2, "schema": text(record(id="int"))},
        "/config/:.a:s": {},
        "/config/:.a:s?defaultToGlobal=true": {"compatibilityLevel": "FULL"},
    }
    with serving(lambda request: (200, json.dumps(documents[unquote(request.path)]))) as server:
        client = RegistryClient(server.url)
        assert client.encoder(":.a:s")('{"id": 3}') == b"\0\0\0\0\1\6"
        assert Subjects(client).level(":.a:s") == ("FULL", True)


@pytest.mark.parametrize("has_pages", [True, False])
def test_all_subjects_are_listed_whether_or_not_the_registry_limits_a_response(has_pages):
    names = list("abcde")

    def respond(request):
        offset = int(parse_qs(request.path.partition("?")[2]).get("offset", ["0"])[0])
        return 200, json.dumps(names[offset : offset + 2] if has_pages else names)

    with serving(respond) as server:
        assert Subjects(RegistryClient(server.url)).names() == names


@pytest.mark.parametrize(
    ("document", "kind"),
    [
        (record(id="int"), AVRO),
        ("// a comment\n" + text(record(id="int") | {"$schema": "for an editor"}), AVRO),
        ('"string"', AVRO),
        (["null", "string"], AVRO),
        ({"type": "array", "items": "string"}, AVRO),
        ({"type": "array", "items": record(id="int")}, AVRO),
        ({"type": "map", "values": "int"}, AVRO),
        ({"type": "string", "logicalType": "uuid"}, AVRO),
        ({"type": "string"}, JSON),
        ({"type": ["string", "null"], "enum": ["a", None]}, JSON),
        ({"type": "array", "items": [{"type": "integer"}, True]}, JSON),
        ({"type": "object", "properties": {"type": {"const": "record"}}}, JSON),
        ("true", JSON),
        ("{", JSON),
    ],
)
def test_a_json_file_is_avro_if_it_cannot_be_a_json_schema(tmp_path, document, kind):
    (tmp_path / "s.json").write_text(text(document))
    assert read_schema(tmp_path / "s.json").type == kind


@pytest.mark.parametrize(
    ("name", "document", "cause"),
    [
        ("s.avsc", {"type": "object"}, "it is a JSON Schema"),
        ("s.json", {"schema": '"int"'}, 'its "schema" field'),
        ("s.json", {"subject": "s", "type": "AVRO", "schema": '"int"'}, 'its "schema" field'),
    ],
)
def test_a_file_with_something_else_is_refused_with_the_cause(tmp_path, name, document, cause):
    (tmp_path / name).write_text(text(document))
    with pytest.raises(ValueError, match=cause):
        read_schema(tmp_path / name)
