"""The recorded results of Apache Kafka's assignors and topic hash match its live results."""

import gzip

import pytest

from tests.interop.assignor_oracle.ask import ask
from tests.interop.assignor_oracle.cases import RECORD, cases

pytestmark = [pytest.mark.interop, pytest.mark.java]


def test_the_recording_matches_apache_kafka() -> None:
    recorded = gzip.decompress(RECORD.read_bytes()).decode().splitlines()
    assert ask([line for line, _ in cases()]) == recorded
