"""Counts the requests that took the fast path, for tests that must show that they exercise it."""

from collections import Counter
from contextlib import contextmanager
from unittest import mock

from barnabas import native
from barnabas.handlers.fast_path import FastPath
from barnabas.net.local_client import ask, socket_path

APIS = ("Produce", "Fetch")
WITH_COMMITS = (*APIS, "OffsetCommit")


def statistics(data_dir):
    return ask(socket_path(str(data_dir)), "statistics", timeout_s=60)


def counts(all_paths):
    """Add up the brokers' requests by API and reason for declining; "" is the fast path."""
    total = Counter()
    for paths in all_paths:
        total.update({(api, why): count for api, reasons in paths.items() for why, count in reasons.items()})
    return total


def counts_of_brokers(data_dirs):
    return counts(statistics(one)["request_paths"] for one in data_dirs)


def is_taken(counted, apis=WITH_COMMITS):
    return native.extension is None or all(counted[api, ""] > 0 for api in apis)


@contextmanager
def taking_the_fast_path():
    """Yield a set of APIs; assert on exit that brokers created meanwhile served each on the fast path."""
    apis = set(APIS)
    with mock.patch.object(FastPath, "__init__", autospec=True, side_effect=FastPath.__init__) as made:
        yield apis
    counted = counts(call.args[0].statistics() for call in made.call_args_list)
    assert is_taken(counted, apis), counted
