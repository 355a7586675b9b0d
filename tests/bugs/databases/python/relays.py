"""Services that publish the rows of a table to Kafka. `outbox` is the correct twin of the other two."""

from runtime import Database, main, new_producer, patiently, send, stopping

UNSENT = "SELECT id, account, body FROM outbox WHERE NOT is_sent ORDER BY id"
MARK_SENT = "UPDATE outbox SET is_sent = true WHERE id = %s"
database, producer = Database(), new_producer()


def rows(query):
    while not stopping.wait(0.2):
        yield from patiently(database.execute, query)


def follows_ids():
    newer = "SELECT id, account, body FROM outbox WHERE id > (SELECT id FROM last_sent) ORDER BY id"
    for row_id, account, body in rows(newer):
        send(producer, "payments", account, body)
        patiently(database.execute, "UPDATE last_sent SET id = %s", [row_id])


def fires_and_forgets():
    for row_id, account, body in rows(UNSENT):
        producer.produce("payments", body, account)
        producer.poll(0)
        patiently(database.execute, MARK_SENT, [row_id])
    producer.flush()


def outbox():
    for row_id, account, body in rows(UNSENT):
        send(producer, "payments", account, body)
        patiently(database.execute, MARK_SENT, [row_id])


if __name__ == "__main__":
    main(globals())
