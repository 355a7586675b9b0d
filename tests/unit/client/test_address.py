"""Parsing and formatting of HOST:PORT addresses."""

import pytest

from barnabas.client.address import address_text, parse_address, parse_bootstrap


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("host:1", ("host", 1)),
        ("host", ("host", 9092)),
        (":0", ("", 0)),
        ("[::1]:65535", ("::1", 65535)),
        ("[::1]", ("::1", 9092)),
    ],
)
def test_an_address_is_parsed_into_host_and_port_with_9092_as_the_default(
    text: str, expected: tuple[str, int]
) -> None:
    assert parse_address(text) == expected


@pytest.mark.parametrize(
    "text", ["host:", "host:65536", "host:x", "::1:9092", "[::1", "[::1]9", "host:-1", "host:１"]
)
def test_invalid_addresses_are_rejected(text: str) -> None:
    with pytest.raises(ValueError):
        parse_address(text)


def test_a_missing_port_is_rejected_when_there_is_no_default() -> None:
    with pytest.raises(ValueError, match="no port"):
        parse_address("host", default_port=None)


def test_a_bootstrap_list_is_split_at_commas_and_must_not_be_empty() -> None:
    assert parse_bootstrap("a:1, :2,[::1]:3,") == [("a", 1), ("localhost", 2), ("::1", 3)]
    with pytest.raises(ValueError):
        parse_bootstrap(" , ")


def test_only_ipv6_hosts_are_formatted_with_brackets() -> None:
    assert [address_text("::1", 1), address_text("h", 2)] == ["[::1]:1", "h:2"]
