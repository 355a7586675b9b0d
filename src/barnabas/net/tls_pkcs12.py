"""Which certificates of a PKCS12 store Java trusts.

It trusts those that `keytool -importcert` marked with an attribute, and the first of each key's chain. The
rest of a chain is only sent to peers. `cryptography` verifies a store but drops the attributes, so they are
read here.
"""

from collections.abc import Iterator, Sequence
from hashlib import pbkdf2_hmac
from typing import Final

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from barnabas.net.tls_der import SEQUENCE, Element, sequence

_DATA: Final = "1.2.840.113549.1.7.1"
_CERTIFICATE_BAG: Final = "1.2.840.113549.1.12.10.1.3"
_JAVA_TRUST: Final = "2.16.840.1.113894.746875.1.1"
_LOCAL_KEY_ID: Final = "1.2.840.113549.1.9.21"
_PBES2: Final = "1.2.840.113549.1.5.13"
_PBKDF2: Final = "1.2.840.113549.1.5.12"
_DIGESTS: Final = {
    f"1.2.840.113549.2.{number}": name
    for number, name in enumerate(("sha1", "sha224", "sha256", "sha384", "sha512"), 7)
}
_AES_CBC_KEY_BYTES: Final = {
    "2.16.840.1.101.3.4.1.2": 16,
    "2.16.840.1.101.3.4.1.22": 24,
    "2.16.840.1.101.3.4.1.42": 32,
}


def trusted_certificates(store: bytes, password: bytes, *, has_key: bool) -> list[bytes] | None:
    """Return a PKCS12 store's trusted certificates in DER; None if it is not DER or has a pre-AES cipher."""
    marks = {_JAVA_TRUST, _LOCAL_KEY_ID} if has_key else {_JAVA_TRUST}
    found = []
    try:
        for bag in _bags(store, password):
            kind, value, *rest = bag.children()
            attributes = {one.children()[0].object_id() for group in rest for one in group.children()}
            if kind.object_id() == _CERTIFICATE_BAG and attributes & marks:
                found.append(sequence(value.content)[1].children()[0].content)
    except ValueError, LookupError, OverflowError:
        return None
    return found


def marks_all(store: bytes, certificates: Sequence[tuple[bytes, str]]) -> bool:
    """Return whether all certificates of a PKCS12 store with a pre-AES cipher are marked as trusted.

    No library decrypts RC2-40 for us, so this compares the encrypted size with what keytool would write:
    a mark takes 24 bytes and the padding hides at most 8.

    Args:
        certificates: all in the store, each in DER and with its alias.
    """
    bags = 0
    for der, alias in certificates:
        # The numbers are the encoded sizes of the object ids, and of the mark.
        value = _wrapped(12 + _wrapped(len(der), 2), 2)
        attributes = _wrapped(_wrapped(11 + _wrapped(len(alias.encode("utf-16-be")), 2)) + 24)
        bags += _wrapped(13 + value + attributes)
    try:
        (safe,) = _safes(store)
        encrypted = safe.children()[1].children()[0].children()[1].children()[2]
    except ValueError, LookupError, OverflowError:
        return False
    return len(encrypted.content) == _wrapped(bags) // 8 * 8 + 8


def _wrapped(size: int, times: int = 1) -> int:
    """Return the encoded size of `size` bytes of content inside `times` nested DER elements."""
    for _ in range(times):
        size += 2 if size < 128 else 2 + (size.bit_length() + 7) // 8
    return size


def _safes(store: bytes) -> Sequence[Element]:
    return sequence(sequence(store)[1].children()[1].children()[0].content)


def _bags(store: bytes, password: bytes) -> Iterator[Element]:
    for safe in _safes(store):
        kind, wrapper = safe.children()
        (content,) = wrapper.children()
        if kind.object_id() == _DATA:
            yield from sequence(content.content)
        else:
            _, algorithm, encrypted = content.children()[1].children()
            yield from sequence(_decrypt(algorithm, encrypted.content, password))


def _decrypt(algorithm: Element, encrypted: bytes, password: bytes) -> bytes:
    """Decrypt a part of a PKCS12 store with PBES2, PBKDF2 and AES-CBC (RFC 8018)."""
    scheme, parameters = algorithm.children()
    if scheme.object_id() != _PBES2:
        raise ValueError("unsupported encryption")
    (function, options), (cipher, vector) = (one.children() for one in parameters.children())
    if function.object_id() != _PBKDF2:
        raise ValueError("unsupported key derivation")
    salt, iterations, *rest = options.children()
    digest = next((_DIGESTS[one.children()[0].object_id()] for one in rest if one.tag == SEQUENCE), "sha1")
    key_bytes = _AES_CBC_KEY_BYTES[cipher.object_id()]
    key = pbkdf2_hmac(digest, password, salt.content, int.from_bytes(iterations.content, "big"), key_bytes)
    padded = Cipher(algorithms.AES(key), modes.CBC(vector.content)).decryptor().update(encrypted)
    return padded[: -padded[-1]]
