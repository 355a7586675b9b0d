"""The console's forms act once, and the produce form encodes with the topic's schema."""

import re
from concurrent.futures import ThreadPoolExecutor
from importlib.resources import files

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import SerializationContext

from harness.console import Visitor
from tests.redrive.letters import form_of


def test_every_form_that_changes_the_cluster_has_a_submission_id():
    for template in (files("barnabas.operations.web.console") / "templates").iterdir():
        for form in re.findall(r'(?s)<form method="post"(?! action="/log).*?</form>', template.read_text()):
            assert "once()" in form, template.name


@pytest.mark.extended
def test_a_repeated_form_acts_once_and_a_fresh_or_changed_one_acts_again(kafka, topic):
    name, get = topic(), Visitor(kafka.console_url)
    for path in (f"/produce?topic={name}", f"/resend?topic={name}"):
        form = form_of(get, path) | {"value": "v"}
        with kafka.faults.delay("Produce", 0.3), ThreadPoolExecutor() as pool:
            assert [status for status, _ in pool.map(get, [path] * 3, [form] * 3)] == [303] * 3
        for fields in (form, form | {"value": "changed"}, form_of(get, path) | {"value": "v"}):
            assert get(path, fields)[0] == (303 if "produce" in path or fields is form else 409)
    assert get(path, form_of(get, path) | {"again": 1})[0] == 303
    assert [record.value for record in kafka.records(name)] == [b"v", b"changed", b"v", b"v", b"v"]


@pytest.mark.extended
def test_the_produce_form_encodes_with_the_topics_schema_by_default(kafka, topic):
    name, get = topic(), Visitor(kafka.console_url)
    kafka.schemas.register(
        f"{name}-value", '{"type":"record","name":"O","fields":[{"name":"id","type":"int"}]}'
    )
    path = f"/produce?topic={name}"
    form = form_of(get, path)
    status, page = get(path, form | {"value": '{"id": "x"}'})
    assert (status, "does not fit its schema" in page, 'value="schema" selected' in page) == (400, True, True)
    for fields in (
        {"key": "k", "value": '{"id": 7}'},
        {"tombstone": 1},
        {"value": "{", "value_encoding": "none"},
    ):
        assert get(path, form | fields)[0] == 303
    encoded, tombstone, raw = kafka.records(name)
    with SchemaRegistryClient({"url": kafka.schema_registry_url}) as registry:
        assert AvroDeserializer(registry)(encoded.value, SerializationContext(name, "value")) == {"id": 7}
    assert (encoded.key, tombstone.value, raw.value) == (b"k", None, b"{")
