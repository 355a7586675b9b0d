"""Histograms of request durations, one `RequestTimes` per API and version.

The local time is spent in the handler, the remote time waiting for something else, and the send time until
the socket has accepted the response.
"""

from __future__ import annotations

from dataclasses import dataclass

from barnabas.base.durations import BUCKETS, DurationHistogram, HistogramStatistics, bucket_of, statistics_of
from barnabas.native import accelerated


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestTimesStatistics:
    """A snapshot of the request duration histograms of one API and version.

    Attributes:
        requests: completed, with or without a response.
        remote: time spent waiting, such as for replication; only of requests that waited.
        from_followers: these are followers' fetches, which a cluster counts separately.
    """

    api_key: int
    api_version: int
    requests: int
    total: HistogramStatistics
    local: HistogramStatistics
    remote: HistogramStatistics
    send: HistogramStatistics
    from_followers: bool = False


class RequestTimes:
    """Counts the requests of one API and version in duration histograms.

    Attributes:
        local_us, send_us: total handler time and total send time.
    """

    __slots__ = (
        "api_key", "api_version", "local_counts", "local_us", "remote", "send_counts", "send_us",
        "total_counts",
    )  # fmt: skip

    def __init__(self, api_key: int, api_version: int) -> None:
        self.api_key = api_key
        self.api_version = api_version
        self.total_counts = [0] * BUCKETS
        self.local_counts = [0] * BUCKETS
        self.local_us = 0
        self.send_counts = [0] * BUCKETS
        self.send_us = 0
        self.remote = DurationHistogram()

    def statistics(self) -> RequestTimesStatistics:
        return RequestTimesStatistics(
            api_key=self.api_key,
            api_version=self.api_version,
            requests=sum(self.total_counts),
            total=statistics_of(self.total_counts, self.local_us + self.remote.sum_us + self.send_us),
            local=statistics_of(self.local_counts, self.local_us),
            remote=self.remote.statistics(),
            send=statistics_of(self.send_counts, self.send_us),
        )


def count_request(
    times: RequestTimes, received_us: int, parked_us: int, responded_us: int, sent_us: int
) -> None:
    """Add a request's total, local, remote and send durations to the histograms.

    The times are monotonic. `parked_us` is -1 if the request did not wait.
    """
    if parked_us >= 0:
        times.remote.add(responded_us - parked_us)
    local_us = (parked_us if parked_us >= 0 else responded_us) - received_us
    times.total_counts[bucket_of(sent_us - received_us)] += 1
    times.local_counts[bucket_of(local_us)] += 1
    times.send_counts[bucket_of(sent_us - responded_us)] += 1
    times.local_us += local_us
    times.send_us += sent_us - responded_us


count = accelerated("count_request", count_request)
