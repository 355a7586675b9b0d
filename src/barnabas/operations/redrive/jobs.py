"""Redrives that run on threads of the web process, so that they outlast their request.

A job holds only what its page shows. The progress that a later redrive continues from is in the cluster.
"""

import logging
import secrets
import threading
from collections.abc import Callable
from copy import deepcopy
from typing import Literal

from barnabas.client.cluster import Cluster
from barnabas.client.errors import ClientError
from barnabas.operations.redrive.choices import ChoiceNeededError
from barnabas.operations.redrive.decision import Item
from barnabas.operations.redrive.run import Redrive, Tally

LETTERS_SHOWN = 25
_RUNNING_MAX = 4
_KEPT_MAX = 50

_log = logging.getLogger(__name__)


def letter_row(item: Item) -> dict[str, object]:
    """Return what a page shows of a letter, which is small whatever the letter's size."""
    record, letter = item.record, item.letter
    return {
        "partition": record.partition,
        "offset": record.offset,
        "origin": letter[:3],
        "error": letter.error[:200],
        "facts": item.facts,
        "problem": item.problem,
        "report": item.report,
    }


class Job:
    """One redrive. Its thread replaces the attributes instead of changing them, so pages need no lock.

    Attributes:
        owner: the session that started it. Only that session sees it, and it stops when that ends.
        id: distinguishes it from the topic's other jobs.
        needed_option: the `option` of the ChoiceNeededError that stopped it, or "".
    """

    def __init__(self, owner: str, offsets: int) -> None:
        self.owner, self.offsets = owner, offsets
        self.id = secrets.token_hex(8)
        self.state: Literal["running", "finished", "stopped", "failed"] = "running"
        self.must_stop = False
        self.tally = Tally()
        self.failures: list[dict[str, object]] = []
        self.reported: list[dict[str, object]] = []
        self.reason = self.needed_option = ""
        self.in_flight: tuple[int, range] | None = None

    def run(self, cluster: Cluster, redrive: Redrive, has_session: Callable[[], bool]) -> None:
        state: Literal["finished", "stopped", "failed"] = "failed"
        try:
            with cluster:
                for items in redrive.run(is_preview=False):
                    self.tally = deepcopy(redrive.tally)
                    failures = [letter_row(one) for one in items if one.problem]
                    self.failures = (self.failures + failures)[:LETTERS_SHOWN]
                    reported = [letter_row(item) for item in items if item.report and not item.problem]
                    self.reported = (self.reported + reported)[:LETTERS_SHOWN]
                    if self.must_stop or not has_session():
                        break
            state = "finished" if redrive.tally.offsets == self.offsets else "stopped"
        except ChoiceNeededError as error:
            state, self.reason, self.needed_option = "stopped", error.reason, error.option
        except ClientError as error:
            self.reason = str(error)
        except Exception:
            _log.exception("a redrive failed; please report this")
            self.reason = "an internal error; the broker's log has the details"
        self.tally, self.in_flight, self.state = redrive.tally, redrive.in_flight, state


class Jobs:
    """The latest job of each dead letter topic."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._jobs: dict[str, Job] = {}

    def find(self, topic: str, owner: str) -> Job | None:
        job = self._jobs.get(topic)
        return job if job is not None and job.owner == owner else None

    def add(self, topic: str, job: Job) -> None:
        """Raises ClientError if the topic has a running job, or too many run."""
        with self._lock:
            running = [name for name, one in self._jobs.items() if one.state == "running"]
            if topic in running:
                raise ClientError(f"A redrive of {topic} is already running.")
            if len(running) == _RUNNING_MAX:
                raise ClientError(
                    f"{_RUNNING_MAX} redrives are running. Wait for one, or use the command line."
                )
            if len(self._jobs) >= _KEPT_MAX:
                del self._jobs[next(name for name in self._jobs if name not in running)]
            self._jobs[topic] = job
