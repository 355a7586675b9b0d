"""`explain fetch` on the files of a running Apache Kafka matches that broker's responses."""

import random

import pytest

from harness.kafka import ApacheKafka
from harness.wire import Wire
from tests.support.explained import check, end_of, fetch, from_directory, produce_orders, random_question

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.java]

SITUATIONS = 60


def test_explanations_from_apache_kafkas_files_match_its_responses(kafka: ApacheKafka) -> None:
    with Wire(kafka.port, client_id="explain") as client:
        topic_id = produce_orders(client, 90)
        end = end_of(client, topic_id)
        rng = random.Random(11)
        for _ in range(SITUATIONS):
            question = random_question(rng, end)
            check(from_directory(kafka.data_dir, question), fetch(client, topic_id, question), question)
