"""Record tests/golden/request_log: send a script of requests to Apache Kafka and keep its request log.

Each exchange's frames are kept with its log line. Times, ids and ports differ from run to run.
"""

import base64
import gzip
import json
import os
import time
from pathlib import Path

from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.frames import decode_request_header
from harness.kafka import ApacheKafka
from tests.golden import script
from tests.golden.request_log.lines import FILE

LOGGER = "-Dorg.slf4j.simpleLogger.log.kafka.request.logger=debug"
MARK = "Completed request:"


def record(folder: Path) -> None:
    os.environ["JAVA_TOOL_OPTIONS"] = f"{os.environ.get('JAVA_TOOL_OPTIONS', '')} {LOGGER}".strip()
    with ApacheKafka(folder) as broker:
        exchanges = list(script.play(broker.port))
        time.sleep(1)  # the line is written after the response
        told = broker.log_path.read_text(errors="replace").splitlines()
    lines = {}
    for line in told:
        if MARK in line:
            entry = json.loads(line.partition(MARK)[2])
            header = entry["requestHeader"]
            if header["clientId"] == script.CLIENT_ID:
                lines[header["requestApiKey"], header["correlationId"]] = entry
    kept = []
    for exchange in exchanges:
        header = decode_request_header(memoryview(exchange.request))
        entry = lines.get((exchange.key, header.correlation_id))
        if entry is None:
            print(f"no line of {exchange.name}")
            continue
        frames = [base64.b64encode(frame).decode() for frame in (exchange.request, exchange.response)]
        kept.append({"name": exchange.name, "frames": frames, "line": entry})
    text = "".join(json.dumps(entry, separators=(",", ":")) + "\n" for entry in kept)
    FILE.write_bytes(gzip.compress(text.encode(), mtime=0))
    apis = sorted({ApiKey(entry["line"]["requestHeader"]["requestApiKey"]).name for entry in kept})
    print(f"{len(kept)} lines of {', '.join(apis)}, {FILE.stat().st_size // 1024} KiB")
