"""The guarantees that each test run is checked for, such as "nothing is lost".

Each check is a pure function of two `Ledger`s: the run's, and that of a run without a fault. A service may
stop, but must not lose data. A false alarm is worse than a missed bug, so a check returns `Unknown` whenever
both a correct and a faulty service could have behaved as recorded.
"""

from collections.abc import Callable, Mapping
from typing import Final

from barnabas.exploration.judging.ledger import Ledger
from barnabas.exploration.judging.properties import aborted, commit_order, loss, once, order, progress
from barnabas.exploration.judging.properties.result import Result

NO_LOSS: Final = "nothing is lost"
COMMIT_ORDER: Final = "no commit precedes its effect"
ONCE: Final = "each effect happens once"
ORDER: Final = "order is kept"
NO_ABORTED: Final = "aborted input has no effect"
PROGRESS: Final = "the service goes on"

PROPERTIES: Final[Mapping[str, Callable[[Ledger, Ledger], Result]]] = {
    NO_LOSS: loss.check,
    COMMIT_ORDER: commit_order.check,
    ONCE: once.check,
    ORDER: order.check,
    NO_ABORTED: aborted.check,
    PROGRESS: progress.check,
}
