"""Services whose outcome is in Redis, in SQLite or behind HTTP. Each bug is followed by its correct twin."""

import itertools
import os
import sqlite3
from contextlib import closing

from forwarders import post
from runtime import main, patiently
from sinks import consume

CREDIT = "redis.call('HINCRBY', 'wallets', ARGV[2], ARGV[3])"


def credit_in_redis(script):
    import redis

    client = redis.Redis.from_url(os.environ["REDIS_URL"], health_check_interval=1)

    def credit(payment):
        try:
            client.eval(script, 0, payment["id"], payment["account"], payment["amount"])
        except redis.RedisError as error:
            raise OSError(error) from error

    consume(lambda payment: patiently(credit, payment))


def redis_again():
    credit_in_redis(CREDIT)


def redis_once():
    credit_in_redis(f"if redis.call('SADD', 'seen', ARGV[1]) == 1 then {CREDIT} end")


def credit_in_sqlite(*, skips_seen):
    def credit(payment):
        with connection:
            is_new = connection.execute("INSERT OR IGNORE INTO seen (payment) VALUES (:id)", payment).rowcount
            if is_new or not skips_seen:
                connection.execute("INSERT OR IGNORE INTO wallets VALUES (:account, 0)", payment)
                connection.execute(
                    "UPDATE wallets SET balance = balance + :amount WHERE account = :account", payment
                )

    with closing(sqlite3.connect("wallets.db")) as connection:
        consume(credit)


def sqlite_again():
    credit_in_sqlite(skips_seen=False)


def sqlite_once():
    credit_in_sqlite(skips_seen=True)


def longer_repeat():
    """Gives each attempt a new idempotency key. The second, 10, is one byte longer than the first."""
    keys = itertools.count(9)
    consume(lambda payment: patiently(lambda: post([payment | {"key": next(keys)}])))


def same_repeat():
    consume(lambda payment: patiently(post, [payment | {"key": payment["id"]}]))


if __name__ == "__main__":
    main(globals())
