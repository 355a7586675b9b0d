"""The thresholds of the diagnosis, each with its reason."""

from typing import Final

MIN_DURATION_MS: Final = 40_000
"""Shorter situations are not reported. Kafka Streams commits every 30 s by default."""

OVERDUE_FACTOR: Final = 2
"""A commit, a run or a restart is overdue after this many of its usual gaps: one may be missed."""

REMEMBERED_MS: Final = 600_000
"""How long one event counts, such as a long gap or skipped records: time for someone to come and look."""

SERVICE_MS: Final = 300_000
"""Members that stayed for this long are taken for a service, until the group has returned from an absence."""

AUTO_COMMIT_MS: Final = 5000
"""The default of auto.commit.interval.ms."""

POLL_INTERVAL_MS: Final = 300_000
"""The default of max.poll.interval.ms."""

WATCH_MS: Final = 2 * AUTO_COMMIT_MS
"""Without the coordinator's history, a group is watched for two automatic commits."""

SAMPLE_MS: Final = 5000
SAMPLE_MS_MAX: Final = 25_000
"""How late a small broker, and the largest, notices that an offset has moved."""

SAME_MOMENT_MS: Final = 2000
"""Requests this close together may be one action of a client, in any order."""

LINGER_MS: Final = 100
"""Records this close together may have been sent in one request. This is `linger.ms` in Kafka Streams."""

RECENT_MS: Final = 15_000
"""A client that still retries has done so within this time. Their backoffs end at 1 to 10 s."""

RETRY_GAP_MS: Final = 35_000
"""The same for an application, whose backoff commonly ends at 30 s."""

EPISODE_MS: Final = 60_000
"""Errors, lookups and rebalances this close together are counted together. It exceeds a session timeout."""

REPEATS_MIN: Final = 3
"""One repetition is an ordinary retry or rebalance."""

LOOP_REPEATS_MIN: Final = 10
"""Deliveries that show a loop without other evidence. A retry topic seeks back a few times for a record."""

LOOKUPS_MIN: Final = 5
"""A client that reaches its coordinator asks for it less often."""

RESTARTS_PER_MEMBER: Final = 2
"""In one episode. A rolling restart has one for each member."""

RESTARTS_PER_WORKING_MEMBER: Final = 4
"""The same while commits move, when rebalances do less harm."""

MANY_CYCLES: Final = 20
"""So many rebalances may have pushed the older ones out of the history, and need not cover much time."""

FEW_RECORDS: Final = 1000
"""Too few to fill the queue of librdkafka, which fetches until it has 100,000 records or 64 MiB."""

GROWTH_FACTOR: Final = 1.1
WATCHED_GROWTH_FACTOR: Final = 1.25
"""By how much arrivals must exceed commits: the error of a minute's samples, and of a short watch."""

TREND_COVERAGE: Final = 0.4
"""The part of a period that its commits must span. Two commits in a watch span just under half of it."""

MAX_DELAY_MS: Final = 300_000
"""The allowed delay of a group for which none is set: the default of max.poll.interval.ms."""

SEND_MS: Final = 60_000
"""A producer sets a timestamp before it sends, and perhaps before its topic exists, but not much earlier."""

FALL_PERIOD_MS: Final = 300_000
FALL_MIN: Final = 0.05
FALL_DEVIATIONS: Final = 2
"""A lag must shrink by more than traffic varies: by this share of it plus these standard deviations."""

FALL_PERIOD_MS_MIN: Final = 60_000
"""After a restart or a join, a lag is judged by the samples that there are, once they cover this."""

HOT_FACTOR: Final = 4
"""A hot partition receives this many times the mean of the others, which evenly spread keys do not cause."""
