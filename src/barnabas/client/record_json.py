"""A record as a JSON line, which `barnabas produce --input json` reads back."""

import json
from typing import Any

from barnabas.client.consumer import ConsumedRecord
from barnabas.protocol.message_json import bytes_to_json


def record_to_json(record: ConsumedRecord) -> bytes:
    return json.dumps(record_document(record), ensure_ascii=False).encode() + b"\n"


def record_document(record: ConsumedRecord) -> dict[str, Any]:
    document = {
        "topic": record.topic,
        "partition": record.partition,
        "offset": record.offset,
        "timestamp_ms": record.timestamp_ms,
        "timestamp_type": "LogAppendTime" if record.log_append_time else "CreateTime",
        "key": bytes_to_json(record.key),
        "value": bytes_to_json(record.value),
        "headers": [
            [bytes_to_json(name.encode("utf-8", "surrogateescape")), bytes_to_json(content)]
            for name, content in record.headers
        ],
    }
    if record.transaction:
        document["transaction"] = record.transaction
    return document
