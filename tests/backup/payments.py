"""Avro records whose schemas differ only in the order of their fields, so a wrong one gives no error."""

import json
import zlib

from confluent_kafka.serialization import MessageField, SerializationContext

PAYMENTS = "payments"
FIELDS = ("account", "amount", "fee", "tax")
CONTEXT = SerializationContext(PAYMENTS, MessageField.VALUE)


def schema_with(fields):
    return {
        "type": "record",
        "name": "Payment",
        "fields": [{"name": name, "type": "long"} for name in fields],
    }


def payment_of(key):
    """Return the value that is written under `key`. No two fields are equal."""
    return {name: zlib.crc32(key.encode()) % 1000 * 10 + index for index, name in enumerate(FIELDS)}


def text_of(payment):
    return json.dumps(payment, sort_keys=True, separators=(",", ":"))
