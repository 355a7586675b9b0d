"""Captured exchanges: a client's request and Apache Kafka's response.

There are a thousand, so each API has one file of length-prefixed frames. index.jsonl gives each exchange's
client, version, scenario and frame positions.
"""

import contextlib
import json
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

FOLDER = Path(__file__).parent / "frames"
INDEX_FILE = "index.jsonl"
LENGTH_BYTES = 4


class Exchange(NamedTuple):
    """One request and its response, both without their length.

    Args:
        client: "java", "librdkafka", ..., or "script" for requests made with our own codecs.
        scenario: the script's name for the request; "small" or "large" for real clients.
    """

    api: str
    key: int
    version: int
    client: str
    scenario: str
    request: bytes
    response: bytes

    @property
    def name(self) -> str:
        return "-".join(filter(None, (self.api, f"v{self.version}", self.client, self.scenario)))


@contextlib.contextmanager
def noted(name: str) -> Iterator[None]:
    """Add the exchange's name to a failure: one test checks many exchanges, to save per-test overhead."""
    try:
        yield
    except Exception as error:
        error.add_note(f"in the exchange {name}")
        raise


def load() -> list[Exchange]:
    files: dict[str, bytes] = {}
    exchanges = []
    for line in (FOLDER / INDEX_FILE).read_text().splitlines():
        entry = json.loads(line)
        name = entry.pop("file")
        if name not in files:
            files[name] = (FOLDER / name).read_bytes()
        request = frame_at(files[name], entry.pop("request_at"))
        response = frame_at(files[name], entry.pop("response_at"))
        exchanges.append(Exchange(**entry, request=request, response=response))
    return exchanges


def frame_at(data: bytes, position: int) -> bytes:
    start = position + LENGTH_BYTES
    return data[start : start + int.from_bytes(data[position:start], "big")]


def save(exchanges: Iterable[Exchange]) -> None:
    FOLDER.mkdir(exist_ok=True)
    for old in FOLDER.glob("*.bin"):
        old.unlink()
    content: dict[str, bytearray] = defaultdict(bytearray)
    lines = []
    for exchange in sorted(exchanges, key=lambda e: (e.key, e.version, e.client, e.scenario)):
        file = f"{exchange.key:02d}_{exchange.api}.bin"
        places = []
        for frame in (exchange.request, exchange.response):
            places.append(len(content[file]))
            content[file] += len(frame).to_bytes(LENGTH_BYTES, "big") + frame
        entry = {
            "file": file,
            "api": exchange.api,
            "key": exchange.key,
            "version": exchange.version,
            "client": exchange.client,
            "scenario": exchange.scenario,
            "request_at": places[0],
            "response_at": places[1],
        }
        lines.append(json.dumps(entry))
    for file, data in content.items():
        (FOLDER / file).write_bytes(data)
    (FOLDER / INDEX_FILE).write_text("\n".join(lines) + "\n")
