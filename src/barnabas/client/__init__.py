"""A small blocking Kafka client for the command line.

It shares its codecs with the broker, so interoperability is tested with real clients (tests/interop). Several
requests may be in flight on one connection, and responses arrive in order.

    connection.py  one socket to one broker, version negotiation
    cluster.py     brokers, leaders, retries
    producer.py    batches per partition, idempotence
    consumer.py    assigned partitions, long polls
    admin.py       topics
"""
