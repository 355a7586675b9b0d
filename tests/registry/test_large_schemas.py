"""Comparing and checking schemas with many fields."""

import time

from hypothesis import given
from hypothesis import strategies as st

from barnabas.operations.registry.difference import difference
from barnabas.operations.registry.formats import Parser
from barnabas.operations.registry.line_diff import unified_lines
from barnabas.operations.registry.model import AVRO, Bundle, Schema
from tests.registry.memory import record, text


def schema(document):
    return Schema(type=AVRO, text=text(document))


def changed_lines(before, after):
    lines = difference(schema(record(**before)), schema(record(**after)))
    return [line[0] + line[1:].strip() for line in lines if line[0] in "+-"]


def test_a_diff_shows_two_small_changes_however_far_apart():
    for count in 130, 5000:
        fields = {f"f{number}": (["null", "int"], None) for number in range(count)}
        changes = {"f0": (["null", "long"], None), f"f{count - 1}": (["null", "float"], None)}
        assert changed_lines(fields, fields | changes) == ['-"int"', '+"long"', '-"int"', '+"float"']


def test_a_diff_shows_only_the_changes_when_every_field_has_one():
    before = {f"f{number}": "int" for number in range(3000)}
    assert (
        changed_lines(before, dict.fromkeys(before, "long")) == ['-"type": "int"', '+"type": "long"'] * 3000
    )
    renamed = {name.upper(): kind for name, kind in before.items()}
    assert all("name" in line for line in changed_lines(before, renamed))


@given(*[st.lists(st.sampled_from("aaabbcdefg"), max_size=40)] * 2)
def test_a_diff_holds_both_texts(old, new):
    lines = unified_lines(old, new, 40)
    if old == new:
        assert lines == []
    else:
        assert [line[1:] for line in lines if line[0] != "+"] == old
        assert [line[1:] for line in lines if line[0] != "-"] == new


def test_the_fields_of_one_avro_record_cost_no_more_than_as_many_in_small_records():
    def check_s(document):
        start_s = time.process_time()
        reader, writer = (Parser().parse(Bundle(schema(document), {})) for _ in range(2))
        assert reader.problems(writer) == []
        return time.process_time() - start_s

    def fields(count):
        return {f"field_{number:040}": "int" for number in range(count)}

    small = record(**{f"r{number}": record(f"R{number}", **fields(100)) for number in range(80)})
    large = record(**fields(8000))
    assert min(check_s(large) for _ in range(2)) < 2.5 * check_s(small)
