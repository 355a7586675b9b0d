"""The core_apis suite: its scenarios, broker setup and what is compared."""

from collections.abc import Callable, Iterator
from contextlib import closing
from copy import deepcopy

from tests.scenarios.core_apis import cluster, produce, read
from tests.scenarios.core_apis.differences import ALLOWED
from tests.scenarios.suite import STALE, Pair, Suite
from tests.support.recording_client import Plain, RecordingClient
from tests.support.sync_default import as_on_kafka

SITUATIONS: dict[str, Callable[[RecordingClient], None]] = {
    f"{module.__name__.rpartition('.')[2]}-{situations.__name__}": situations
    for module in (cluster, read, produce)
    for situations in module.SITUATIONS
}


def play(port: int, name: str) -> dict[str, Plain]:
    """Return the responses by request label."""
    with closing(RecordingClient(port)) as recorder:
        SITUATIONS[name](recorder)
    answers: dict[str, Plain] = {}
    for number, (situation, answer) in enumerate(recorder.answers):
        # A request that is repeated later has the same label, so it is numbered.
        answers[situation if situation not in answers else f"{situation} ({number})"] = answer
    return answers


def pairs(_name: str, theirs: Plain, ours: Plain) -> Iterator[Pair]:
    assert theirs.keys() == ours.keys(), STALE
    for request in theirs:
        api, _, scenario = request.partition(" ")
        yield Pair(api, scenario, theirs[request], _as_on_kafka(api, ours[request]))


def _as_on_kafka(api: str, response: Plain) -> Plain:
    """Apply `sync_default.py` to a CreateTopics response in its recorded form."""
    if api != "CreateTopics" or not isinstance(response, dict):
        return response
    response = deepcopy(response)
    for config in (config for topic in response["topics"] for config in topic["configs"] or ()):
        config["value"], config["config_source"] = as_on_kafka(
            config["name"], config["value"], config["config_source"]
        )
    return response


CORE_APIS = Suite(name="core_apis", scenarios=SITUATIONS, play=play, pairs=pairs, allowed=ALLOWED)
