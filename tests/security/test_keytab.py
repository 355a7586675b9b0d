"""A principal's keys are taken from a keytab as Java finds them."""

import random
import struct
from contextlib import suppress

import pytest

from barnabas.security.keytab import PrincipalKeys, first_name, keys_of
from barnabas.security.krb5_conf import realm_of_host

KAFKA = [b"CORP", b"kafka", b"host"]


def entry(name, key):
    body = struct.pack(">H", len(name) - 1) + b"".join(struct.pack(">H", len(part)) + part for part in name)
    return struct.pack(">i", len(body) + len(key)) + body + key


def keytab(*entries):
    return b"\5\2" + b"".join(entries)


@pytest.mark.parametrize(
    ("content", "keys"),
    [
        (keytab(entry([b"CORP", b"web", b"host"], b"w"), entry(KAFKA, b"1"), entry(KAFKA, b"2")), b"12"),
        (keytab(entry([b"corp", b"Kafka", b"HOST"], b"1")), b"1"),
        (keytab(entry([b"CORP", b"kafka", b"HOST"], b"o"), entry(KAFKA, b"1")), b"1"),
        (keytab(struct.pack(">i", -3), b"old", entry(KAFKA, b"1")), b"1"),
        (keytab(entry(KAFKA, b"1"), entry(KAFKA, b"half")[:-1]), b"1"),
        (keytab(entry(KAFKA, b"1"), bytes(4), entry(KAFKA, b"2")), b"1"),
    ],
    ids=["others", "case", "exact first", "deleted", "incomplete", "end mark"],
)
def test_only_the_principals_keys_are_kept_under_its_name(content, keys):
    assert keys_of(content, KAFKA) == keytab(*(entry(KAFKA, bytes([key])) for key in keys))


@pytest.mark.parametrize("content", [b"", b"text", keytab(), keytab(entry([b"CORP", b"kafka/host"], b"1"))])
def test_a_file_without_such_keys_is_refused(content):
    with pytest.raises(OSError, match=r"not a keytab|No key table entry found for kafka/host@CORP"):
        keys_of(content, KAFKA)


@pytest.mark.parametrize("service", [b"http", b"web"])
def test_another_services_key_does_not_replace_a_missing_one(service):
    with pytest.raises(OSError, match="No key table entry found for kafka/host@CORP"):
        keys_of(keytab(entry([b"CORP", service, b"host"], b"1")), KAFKA)


def test_a_damaged_keytab_gives_no_other_principals_key():
    chance, found = random.Random(1), 0
    for _ in range(3000):
        content = bytearray(keytab(entry(KAFKA, b"mine"), entry([b"CORP", b"web", b"host"], b"theirs")))
        content[chance.randrange(6, len(content))] = chance.randrange(256)
        with suppress(OSError):
            keys = keys_of(bytes(content[: chance.randrange(2 * len(content))]), KAFKA)
            assert b"theirs" not in keys
            found += 1
    assert found > 100


def test_the_copy_follows_the_keytab_under_one_name(tmp_path):
    (path := tmp_path / "keytab").write_bytes(keytab(entry(KAFKA, b"1")))
    keys = PrincipalKeys(str(path), first_name(str(path)))
    with open(keys.name.removeprefix("FILE:"), "rb") as earlier:
        path.write_bytes(keytab(entry(KAFKA, b"2")))
        keys.refresh()
        with open(keys.name.removeprefix("FILE:"), "rb") as later:
            assert (earlier.read()[-1:], later.read()[-1:]) == (b"1", b"2")
    path.unlink()
    with pytest.raises(FileNotFoundError):
        keys.refresh()


def test_a_hosts_realm_is_that_of_its_nearest_domain(tmp_path, monkeypatch):
    text = (
        "[realms]\n a.corp = NO\n[domain_realm]\n .corp = CORP\n lab.corp = LAB\n# x.corp = NO\n .corp = NO\n"
    )
    (tmp_path / "conf").write_text(text)
    monkeypatch.setenv("KRB5_CONFIG", str(tmp_path / "conf"))
    hosts = "a.corp", "x.corp", "lab.corp", "b.lab.corp", "corp"
    assert [realm_of_host(host) for host in hosts] == ["CORP", "CORP", "LAB", "LAB", None]
