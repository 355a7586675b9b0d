"""Keeps the SCRAM users of KAFKA_CLIENT_USERS equal to the variables, at each startup of a standalone broker.

Their credentials are recognized by a tag in the salt. So that fact is stored with the credential, survives
backups and snapshots, and is gone as soon as an administrator sets a password. The tag is keyed with the
cluster id, because the salt is sent before a login, and must not show which users exist.
"""

import hmac
import logging
from collections.abc import Iterator, Mapping
from typing import Any, Final

from barnabas.base.entropy import Entropy
from barnabas.metadata.security_records import SecurityRecords
from barnabas.protocol import messages
from barnabas.security.sasl.scram import ITERATIONS_MIN, SALT_BYTES, SCRAM, SCRAM_BY_NUMBER

_log = logging.getLogger(__name__)

_TAG_BYTES: Final = 8


def client_user_changes(
    stored: SecurityRecords, passwords: Mapping[str, str], cluster_id: str, entropy: Entropy
) -> Iterator[messages.Message]:
    """Yield the metadata records that make the variables' users have exactly these passwords, and log them.

    A user who has no tag but the variables' password gets the tag. Releases up to 0.15.0 stored none.
    """
    for user in sorted({name for _, name in stored.scram_credentials} | passwords.keys()):
        credentials = [stored.scram_credentials[number, user] for number in stored.mechanisms_of(user)]
        tagged = [one for one in credentials if _is_tagged(bytes(one.salt), cluster_id)]
        if user not in passwords:
            yield from _removals(stored, user, tagged, is_whole_user=tagged == credentials)
            continue
        outdated = [
            one for one in credentials if not SCRAM_BY_NUMBER[one.mechanism].accepts(one, passwords[user])
        ]
        renewed = {one.mechanism for one in tagged if one in outdated}
        if renewed:
            _log.info("user %s gets the new password of KAFKA_CLIENT_PASSWORDS", user)
        if any(one not in tagged for one in outdated):
            _log.warning(
                "user %s keeps a SCRAM password that is not from KAFKA_CLIENT_PASSWORDS; to use the "
                "variable's, set it with `barnabas users create`",
                user,
            )
        elif not credentials:
            renewed = {scram.number for scram in SCRAM.values()}
        else:
            renewed |= {one.mechanism for one in credentials if one not in tagged}
        iterations = {one.mechanism: one.iterations for one in credentials}
        for number in sorted(renewed):
            scram, rounds = SCRAM_BY_NUMBER[number], iterations.get(number, ITERATIONS_MIN)
            salt = _with_tag(entropy.random_bytes(SALT_BYTES - _TAG_BYTES), cluster_id)
            yield scram.record(user, scram.salted(passwords[user], salt, rounds), salt, rounds)


def _removals(
    stored: SecurityRecords, user: str, tagged: list[Any], *, is_whole_user: bool
) -> Iterator[messages.Message]:
    if is_whole_user:
        _log.warning("deleting user %s, who is no longer in KAFKA_CLIENT_USERS", user)
        for token_id in sorted(stored.tokens_of(user)):
            yield messages.RemoveDelegationTokenRecord(token_id=token_id)
    for credential in tagged:
        yield messages.RemoveUserScramCredentialRecord(name=user, mechanism=credential.mechanism)


def _with_tag(random: bytes, cluster_id: str) -> bytes:
    return random + hmac.digest(cluster_id.encode(), b"KAFKA_CLIENT_USERS" + random, "sha256")[:_TAG_BYTES]


def _is_tagged(salt: bytes, cluster_id: str) -> bool:
    return salt == _with_tag(salt[:-_TAG_BYTES], cluster_id)
