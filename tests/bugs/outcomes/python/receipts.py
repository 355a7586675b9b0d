"""Services that send a receipt to Kafka for each payment. They differ in what they do if it is refused."""

import json
import sys
from contextlib import closing

from confluent_kafka import KafkaException, TopicPartition
from runtime import commit, main, new_consumer, new_producer, patiently, payments_in, records, send, stopping
from sinks import consume, database, in_background

producer = new_producer()


def send_receipt(payment, topic="receipts"):
    send(producer, topic, payment["id"], json.dumps({"paid": payment["amount"]}))


def send_receipts(on_refusal):
    def handle(payment):
        try:
            send_receipt(payment)
        except KafkaException as error:
            if error.args[0].fatal():
                raise
            on_refusal(payment, error)

    consume(handle)


def resends_for_ever():
    def resend(payment, _):
        while not stopping.wait(0.2):
            try:
                send_receipt(payment)
                return
            except KafkaException as error:
                print(f"retrying after {error}")
        sys.exit(1)

    send_receipts(resend)


def alerts_and_drops():
    send_receipts(lambda *_: send(producer, "alerts", None, "A receipt could not be sent."))


def stops_at_refusal():
    """Its consumer's thread ends at a refusal, which may be before its first commit."""
    in_background(lambda: consume(send_receipt))


def assigns_and_commits():
    """Commits first, and its output has a name like a changelog of Kafka Streams."""
    with closing(new_consumer({"group.id": "billing"})) as consumer:
        partitions = consumer.list_topics("payments").topics["payments"].partitions
        consumer.assign([TopicPartition("payments", number) for number in partitions])
        for record in records(consumer):
            commit(consumer, message=record)
            for payment in payments_in(record):
                send_receipt(payment, "billing-price-changelog")


def error_table():
    def keep(payment, error):
        statement = "INSERT INTO errors (body, reason) VALUES (%s, %s)"
        patiently(database.execute, statement, [json.dumps(payment), str(error)])

    send_receipts(keep)


def wrapped_dead_letter():
    def keep(payment, error):
        send(
            producer, "dead-letters", None, json.dumps({"error": str(error), "original": json.dumps(payment)})
        )

    send_receipts(keep)


if __name__ == "__main__":
    main(globals())
