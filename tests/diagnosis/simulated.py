"""One consumer at a steady pace, sampled as a broker samples it, and judged at every scrape."""

import random
from bisect import bisect_right
from dataclasses import dataclass, replace

from barnabas.admin_socket.progress import LONG_INTERVAL_MS, LongTrails, Trails
from barnabas.client.consumer import ConsumedRecord
from barnabas.operations.diagnosis.evidence import Change
from barnabas.operations.diagnosis.overview import verdict_of
from barnabas.operations.diagnosis.verdict import diagnose
from tests.diagnosis.constructed import CLIENT, NOW, READ_ALL, evidence, member

SCRAPE_S = 30


@dataclass(frozen=True, kw_only=True)
class Workload:
    """Rates are in records a second. The consumer commits after a poll, unless it did within `commit_s`."""

    produced: float
    handled: float
    poll_records: int = 500
    commit_s: int = 5
    partitions: int = 1
    backlog_s: int = 0
    blocks_at_s: int | None = None
    max_delay_s: float | None = None
    restarts: tuple[range, ...] = ()
    failed_scrapes: float = 0.0
    burst_s: int = 0
    paused: tuple[int, ...] = ()


@dataclass(frozen=True)
class Scrape:
    """`verdict` is None if the scrape failed. `waited_s` is the truth."""

    at_s: int
    waited_s: float
    verdict: object
    summary: str = ""


def wall_ms(at_s):
    return NOW + round(at_s * 1000)


class _Broker:
    """What one run of the broker has seen."""

    def __init__(self, at_s, ends, changes):
        self.began_ms, self.changes = wall_ms(at_s), changes
        self.ends, self.commits = Trails(), Trails()
        self.long_ends, self.long_commits = LongTrails(has_plateaus=True), LongTrails()
        for number, end in enumerate(ends):
            self.long_ends.begin(number, [(wall_ms(-(10**6)), 0), (self.began_ms, end)])

    def sample(self, at_s, ends, commits):
        pairs = [(self.ends, self.commits)] if at_s % 5 == 0 else []
        if at_s * 1000 % LONG_INTERVAL_MS == 0:
            pairs.append((self.long_ends, self.long_commits))
        for of_ends, of_commits in pairs:
            list(of_ends.update((number, wall_ms(at_s), end) for number, end in enumerate(ends)))
            list(of_commits.update((number, *commit) for number, commit in commits.items()))


def scrapes(load, seed=0, duration_s=3000):
    source, count = random.Random(seed), load.partitions
    arrivals, at_s = [[] for _ in range(count)], -load.backlog_s
    while at_s < duration_s:
        at_s += source.uniform(0.5, 1.5) / load.produced
        source.choice(arrivals).append(at_s + (-at_s % load.burst_s if load.burst_s else 0))
    positions, commits, polled, done_s, committed_s = [0] * count, {}, None, 0.0, 0
    joined = Change(at_ms=wall_ms(0), kind="joined", member_id="m", **CLIENT)
    broker = None
    for now_s in range(duration_s):
        ends = [bisect_right(one, now_s) for one in arrivals]
        is_down = any(now_s in outage for outage in load.restarts)
        broker = None if is_down else broker or _Broker(now_s, ends, [] if now_s else [joined])
        is_blocked = load.blocks_at_s is not None and now_s >= load.blocks_at_s
        while broker and not is_blocked and done_s <= now_s:
            positions, polled = polled or positions, None
            if now_s - committed_s >= load.commit_s:
                committed_s = now_s
                for number, position in enumerate(positions):
                    if position > commits.get(number, (0, 0))[1]:
                        commits[number] = wall_ms(now_s), position
            read = [one for one in range(count) if one not in load.paused]
            number = min(read, key=lambda one: (*arrivals[one][positions[one] :][:1], duration_s))
            taken = min(load.poll_records, ends[number] - positions[number])
            if not taken:
                break
            polled = [position + taken * (one == number) for one, position in enumerate(positions)]
            done_s = max(done_s, now_s - 1) + taken / load.handled
        if broker:
            broker.sample(now_s, ends, commits)
        if now_s % SCRAPE_S == 0:
            offsets = [commits.get(number, (0, 0))[1] for number in range(count)]
            waiting = {n: arrivals[n][offsets[n]] for n in range(count) if offsets[n] < ends[n]}
            waited_s = now_s - min(waiting.values(), default=now_s)
            if broker is None or source.random() < load.failed_scrapes:
                yield Scrape(now_s, waited_s, None)
                continue
            made = _evidence(load, broker, now_s, ends, commits, waiting)
            diagnosis = diagnose(made)
            yield Scrape(now_s, waited_s, verdict_of(made, diagnosis), diagnosis.summary)


def _evidence(load, broker, now_s, ends, commits, waiting):
    now_ms = wall_ms(now_s)
    made = evidence(
        members=(member(partitions=tuple(("t", number) for number in range(load.partitions))),),
        now_ms=now_ms,
        watched_since_ms=now_ms,
        changes=broker.changes,
        max_delay_ms=load.max_delay_s and load.max_delay_s * 1000,
    )
    model = made.partitions["t", 0]
    for number, end in enumerate(ends):
        last = [commits[number]] if number in commits else []
        offset = last[0][1] if last else 0
        record = None
        if number in waiting:
            record = ConsumedRecord("t", number, offset, wall_ms(waiting[number]), False, None, b"", ())
        times = dict.fromkeys(("last_ms", "any_fetch_ms", "sent_ms"), now_ms)
        made.partitions["t", number] = replace(
            model,
            partition=number,
            end=end,
            stable=end,
            committed=offset if last else None,
            commits=sorted({*broker.commits.of(number), *last}),
            long_commits=broker.long_commits.of(number),
            ends=sorted({*broker.ends.of(number)} | ({(now_ms, end)} if now_s % 5 else set())),
            long_ends=broker.long_ends.of(number),
            sampled_since_ms=broker.began_ms,
            record=record,
            readers=[replace(READ_ALL, offset=end, first_ms=broker.began_ms, first_sent_ms=now_ms, **times)],
        )
    return made
