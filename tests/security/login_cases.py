"""Security files, settings and credentials for `login_matrix.py`. Each setup is one listener."""

import json
import time
from base64 import b64encode
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from functools import partial

import jwt
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import pkcs12
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID
from jwt.utils import base64url_encode

from harness.security import MODULES, jaas

PEM, DER = serialization.Encoding.PEM, serialization.Encoding.DER
PLAIN = f"{MODULES['PLAIN']} required"
STORE_PASSWORD = "store-password"


@dataclass
class Setup:
    """A listener and the logins to try on it.

    Attributes:
        settings: without the listener's prefix.
        logins: name -> a SASL message, or the path of a client's key and certificate.
        section: the listener's login modules in the JAAS file.
        shared: broker-wide settings. A setup with these, or with `alone`, gets its own Kafka process.
    """

    protocol: str
    settings: dict
    logins: dict
    section: str = ""
    shared: dict = field(default_factory=dict)
    alone: bool = False


class Identity:
    """A key and its certificate, which is self-signed without an issuer."""

    def __init__(self, subject, issuer=None, *, extensions=None, days=1, key=None):
        self.key = key or ec.generate_private_key(ec.SECP256R1())
        self.name = x509.Name.from_rfc4514_string(subject) if isinstance(subject, str) else subject
        signer, now = issuer or self, datetime.now(UTC)
        builder = x509.CertificateBuilder(
            signer.name, self.name, self.key.public_key(), x509.random_serial_number(),
            now - timedelta(days=9), now + timedelta(days=days),
        )  # fmt: skip
        if extensions is None:
            extensions = [] if issuer else [x509.BasicConstraints(True, None)]
        for extension in extensions:
            builder = builder.add_extension(extension, critical=True)
        self.certificate = builder.sign(signer.key, hashes.SHA256())
        self.pem = self.certificate.public_bytes(PEM).decode()
        private = self.key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        self.store = private.decode() + self.pem


def key_usage(*wanted):
    names = (
        "digital_signature content_commitment key_encipherment data_encipherment key_agreement key_cert_sign "
        "crl_sign encipher_only decipher_only"
    )
    return x509.KeyUsage(*(name in wanted for name in names.split()))


class Cases:
    """Writes the files of every setup into a directory."""

    java_options = "-Dadmin.password=first -Dadmin.password=s3=x -Dnested=${admin.password} -Dempty="

    def __init__(self, directory):
        self._directory, self._files = directory, 0
        self.authority = Identity("CN=authority")
        names = x509.SubjectAlternativeName([x509.DNSName("localhost")])
        self.server = Identity("CN=broker", self.authority, extensions=[names])
        self.server_store = self.write(self.server.store)
        self.authority_store = self.write(self.authority.pem)
        self._rsa, self._other_rsa = (rsa.generate_private_key(65537, 2048) for _ in range(2))
        self.published_keys = json.dumps({"keys": [jwk(self._rsa, kid="a")]})

    def write(self, content):
        self._files += 1
        path = self._directory / f"file-{self._files}"
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return str(path)

    def setups(self, provider_url):
        """Return all setups by name. `provider_url` serves `published_keys` with `server`'s certificate."""
        return self._passwords() | self._stores() | self._names() | self._claims() | self._keys(provider_url)

    def _passwords(self):
        def plain(section, *logins, settings=(), **more):
            messages = {login: "\0" + login.replace(":", "\0", 1) for login in logins}
            given = {"sasl.enabled.mechanisms": "PLAIN", **dict(settings)}
            return Setup("SASL_PLAINTEXT", given, messages, section, **more)

        in_file, inline = f'{PLAIN} user_file="pw";', jaas("PLAIN", user_inline="pw")
        both = "file:pw", "inline:pw"
        return {
            "placeholders": plain(
                PLAIN + ' user_admin="${admin.password}" user_b="x${/}${nested}" user_c="${{a}}${"'
                ' "user_${nested}"=pw;',
                "admin:s3=x", "admin:first", "admin:${admin.password}", "b:x/${admin.password}", "b:x/s3=x",
                "c:${{a}}${", "${nested}:pw",
            ),
            "placeholder without a value": plain(PLAIN + ' user_a="${absent}";', "a:${absent}", alone=True),
            "placeholder with an empty value": plain(PLAIN + ' user_a="${empty}";', "a:", alone=True),
            "placeholder in a setting": plain(
                "", "a:${nested}", "a:${admin.password}",
                settings={"plain.sasl.jaas.config": jaas("PLAIN", user_a="${nested}")},
            ),
            "several modules": plain(
                f'{PLAIN} user_a="old" user_a="one"; {jaas("SCRAM-SHA-256", user_c="three")}'
                f' {PLAIN} user_a="again" user_b="two";',
                "a:one", "a:old", "a:again", "b:two", "c:three",
            ),
            "repeated section": plain(
                f'{in_file} }}; case.KafkaServer {{ {inline} }}; case.KafkaServer {{', *both, alone=True
            ),
            "syntax": plain(
                f'/* user_a="a" */ {PLAIN} // user_b="b"\r user_c="\\"\\101\\q" user_d=w-1.x user_e="pä"\n'
                '\xa0user_f="f" user_g="" USER_h="h" user_i=" i ";',
                "a:a", "b:b", 'c:"Aq', "d:w-1.x", "e:pä", "f:f", "g:", "h:h", "i:i", "i: i ", "D:w-1.x",
            ),
            "setting for the mechanism": plain(in_file, *both, settings={"plain.sasl.jaas.config": inline}),
            "setting for the listener": plain(in_file, *both, settings={"sasl.jaas.config": inline}),
            "setting without a prefix": plain(in_file, *both, shared={"sasl.jaas.config": inline}),
            "setting without a prefix or a file": plain("", *both, shared={"sasl.jaas.config": inline}),
            "unquoted value": plain(f"{PLAIN} user_a=1!;", "a:1!", alone=True),
            "UTF-8 in a setting": plain(
                "", "a:pä", "a:pÃ¤", settings={"plain.sasl.jaas.config": jaas("PLAIN", user_a="pä")}
            ),
        }  # fmt: skip

    def _tls(self, trusted, clients, kind="PEM", **settings):
        given = {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": self.server_store,
            "ssl.client.auth": "required",
            "ssl.truststore.type": kind,
            "ssl.truststore.location": self.write(trusted),
            **({} if kind == "PEM" else {"ssl.truststore.password": STORE_PASSWORD}),
            **{f"ssl.{name.replace('_', '.')}": value for name, value in settings.items()},
        }
        return Setup("SSL", given, {name: one and self.write(one.store) for name, one in clients.items()})

    def _stores(self):
        own, other = self.authority, Identity("CN=other authority")
        clients = {"own": Identity("CN=a", own), "other": Identity("CN=b", other), "broker": self.server}
        tls, password = partial(self._tls, clients=clients), STORE_PASSWORD.encode()
        aes = serialization.BestAvailableEncryption(password)
        old = serialization.PrivateFormat.PKCS12.encryption_builder().hmac_hash(hashes.SHA1())
        old = old.key_cert_algorithm(pkcs12.PBES.PBESv1SHA1And3KeyTripleDESCBC).build(password)
        named = [pkcs12.PKCS12Certificate(own.certificate, b"authority")]
        with_key = partial(
            pkcs12.serialize_key_and_certificates, b"key", self.server.key, self.server.certificate
        )
        without_key = partial(pkcs12.serialize_key_and_certificates, None, None, None)
        signer = Identity("CN=no authority", extensions=[key_usage("key_cert_sign")])
        middle = Identity("CN=middle", other, extensions=[x509.BasicConstraints(True, None)])

        def issued(*extensions, **more):
            return Identity("CN=a", own, extensions=extensions, **more)

        return {
            "PEM with comments": tls(f"\ufeff0 s:Autorité\n{own.pem}\n# -- end --\n".replace("\n", "\r\n")),
            "PEM commented out": tls(own.pem + "".join(f"# {line}\n" for line in other.pem.splitlines())),
            "PEM indented": tls("".join(f"  {line} \n" for line in (own.pem + other.pem).splitlines())),
            "PEM with a key": tls(self.server.store + other.pem),
            "PKCS12 key store": tls(with_key([own.certificate], aes), kind="PKCS12"),
            "PKCS12 key store with names": tls(with_key(named, aes), kind="PKCS12"),
            "PKCS12 key store, old cipher": tls(with_key(named, old), kind="PKCS12"),
            "PKCS12 from keytool": tls(pkcs12.serialize_java_truststore(named, aes), kind="JKS"),
            "PKCS12 from keytool, old cipher": tls(pkcs12.serialize_java_truststore(named, old), kind="JKS"),
            "PKCS12 from OpenSSL": tls(without_key([own.certificate], aes), kind="PKCS12"),
            "PKCS12 from OpenSSL with names": tls(without_key(named, aes), kind="PKCS12"),
            "PKCS12 from OpenSSL, old cipher": tls(without_key([own.certificate], old), kind="PKCS12"),
            "PKCS12 from OpenSSL with names, old cipher": tls(without_key(named, old), kind="PKCS12"),
            "optional certificate": self._tls(own.pem, clients | {"none": None}, client_auth="requested"),
            "certificates": self._tls(
                own.pem + signer.pem + middle.pem,
                {
                    "none": None,
                    "expired": issued(days=-1),
                    "self-signed": Identity("CN=a"),
                    "for servers": issued(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])),
                    "for clients": issued(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])),
                    "for signatures": issued(key_usage("digital_signature")),
                    "for key agreement": issued(key_usage("key_agreement")),
                    "issuer without basic constraints": Identity("CN=a", signer),
                    "trusted intermediate": Identity("CN=a", middle),
                    "its untrusted root": clients["other"],
                },
            ),
        }

    def _names(self):
        def named(*pairs):
            return x509.Name([x509.NameAttribute(oid, value) for oid, value in pairs])

        subjects = {
            "punctuation": named((NameOID.COMMON_NAME, '#a,b+c="d";<e>\\')),
            "blanks": named((NameOID.ORGANIZATION_NAME, "\ra\0b"), (NameOID.COMMON_NAME, "  a b  ")),
            "email": named((NameOID.EMAIL_ADDRESS, "a@example.org"), (NameOID.COMMON_NAME, "Jörg")),
            "several values": "CN=a+UID=b,DC=example",
        }
        spelled = {name: Identity(subject, self.authority) for name, subject in subjects.items()}
        clients = {
            name: Identity(f"CN={name},O=Example (test)", self.authority)
            for name in ("app-1.eu", "Alice", "Jörg", "a&b")
        }
        rules = (
            r"RULE:^CN=([\w-.]+),.*$/$1/",
            r"RULE:^CN=(\p{Alnum}+),.*$/$1/U,,DEFAULT",
            r"RULE:^(?i)cn=([^,]+),.*\z/$1/L",
            r"RULE:^CN=([^,]+),\QO=Example (test)\E$/$1/",
            r"RULE:^CN=([\p{L}&&[^A]]+),.*$/$1/",
            r"RULE:^CN=([[a-z][&]]++),.*$/$1/",
            r"RULE:^CN=(?<first>.)(.*),.*$/${first}-$2$10$7\$/",
            r"RULE:CN=(\w*),.*|/$1x/",
            r"RULE:.*?/x/",
            r"RULE:^CN=Alice.*$/$1/,DEFAULT",
            r"RULE:^CN=(Alice).*$/${name}/,DEFAULT",
            r"RULE:^CN=(Alice).*$/$7$8/,DEFAULT",
            "",
        )
        return {"subjects": self._tls(self.authority.pem, spelled)} | {
            f"rules {rule}": self._tls(self.authority.pem, clients, principal_mapping_rules=rule)
            for rule in rules
        }

    def _token(self, key=None, alg="RS256", *, claims=(), nulls=(), repeated="", **header):
        now = int(time.time())
        given = {"sub": "alice", "iss": "issuer", "aud": "kafka", "iat": now - 900, "exp": now + 3600}
        given = {name: value for name, value in (given | dict(claims)).items() if value is not None}
        given |= dict.fromkeys(nulls)
        parts = json.dumps({"alg": alg, **header}), "{" + repeated + json.dumps(given)[1:]
        signed = b".".join(base64url_encode(part.encode()) for part in parts)
        signature = jwt.get_algorithm_by_name(alg).sign(signed, key or self._rsa)
        return f"{signed.decode()}.{base64url_encode(signature).decode()}"

    def _oauth(self, keys, tokens, options=(), **messages):
        url = keys if isinstance(keys, str) else "file:" + self.write(json.dumps({"keys": keys}))
        handler = MODULES["OAUTHBEARER"].replace("LoginModule", "ValidatorCallbackHandler")
        options = {"unsecuredLoginStringClaim_sub": "broker", **dict(options)}  # Kafka logs itself in
        settings = {
            "sasl.enabled.mechanisms": "OAUTHBEARER",
            "oauthbearer.sasl.server.callback.handler.class": handler,
            "oauthbearer.sasl.jaas.config": jaas("OAUTHBEARER", **options),
            "sasl.oauthbearer.jwks.endpoint.url": url,
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms": "10",
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms": "10",
            "sasl.oauthbearer.expected.issuer": "issuer",
            "sasl.oauthbearer.expected.audience": "kafka",
        }
        logins = {name: f"n,,\1auth=Bearer {text}\1\1" for name, text in tokens.items()}
        return Setup("SASL_PLAINTEXT", settings, logins | messages)

    def _claims(self):
        token, oauth, first, now = self._token, self._oauth, self._rsa, int(time.time())
        claims = {
            "issued in two minutes": {"iat": now + 120},
            "issued after its expiry": {"iat": now + 7200},
            "issued before 1970": {"iat": -1},
            "no iat": {"iat": None},
            "iat as text": {"iat": str(now)},
            "iat as a boolean": {"iat": True},
            "exp as text": {"exp": str(now + 3600)},
            "exp as a fraction": {"exp": now + 3600.5},
            "exp out of range": {"exp": 2**62},
            "expired": {"exp": now - 600},
            "nbf as text": {"nbf": "1"},
            "not yet valid": {"nbf": now + 3000},
            "several audiences": {"aud": ["x", "kafka"]},
            "a number among the audiences": {"aud": ["kafka", 1]},
            "part of the issuer": {"iss": "issue"},
            "jti as a number": {"jti": 1},
            "blanks around the subject": {"sub": " alice\n"},
            "scopes": {"scope": "a a"},
            "empty scope": {"scope": ""},
            "list of scopes": {"scope": ["a", "b"]},
            "repeated scope": {"scope": ["a", " a"]},
            "a number among the scopes": {"scope": ["a", 1]},
            "scope as a number": {"scope": 1},
        }
        lenient = oauth([jwk(first)], {"expired": token(claims={"exp": now - 60})})
        lenient.settings["sasl.oauthbearer.clock.skew.seconds"] = "3600"
        without_handler = oauth([jwk(first)], {"signed": token()})
        del without_handler.settings["oauthbearer.sasl.server.callback.handler.class"]
        registered = "sub", "iss", "aud", "exp", "iat", "nbf", "jti", "scope"
        absent = {f"null {name}": token(claims={"user": "bob"}, nulls=[name]) for name in registered}
        absent |= {f"empty {name}": token(claims={"user": "bob", name: ""}) for name in registered}
        absent |= {
            f"no {name} in a list": token(claims={"user": "bob", name: []}) for name in ("aud", "scope")
        }
        absent["null nbf, signed by another key"] = token(
            self._other_rsa, claims={"user": "bob"}, nulls=["nbf"]
        )
        unverified = oauth([jwk(first)], absent)
        for name in "issuer", "audience":
            del unverified.settings[f"sasl.oauthbearer.expected.{name}"]
            unverified.settings[f"sasl.oauthbearer.allow.unverified.{name}"] = "true"
        unverified.settings["sasl.oauthbearer.sub.claim.name"] = "user"
        return {
            "null and empty claims": oauth([jwk(first)], absent),
            "null and empty claims that are not compared": unverified,
            "no callback handler": without_handler,
            "expired within the clock skew": lenient,
            "claims": oauth(
                [jwk(first)],
                {name: token(claims=change) for name, change in claims.items()}
                | {
                    "repeated claim": token(repeated='"sub": "bob", '),
                    "critical header": token(crit=["x"], x=1),
                    "nested": token(cty="JWT"),
                    "thumbprint as a number": token(x5t=1),
                    "access token type": token(typ="at+jwt"),
                    "padding": token() + "==",
                },
                extension=f"n,,\1a=b\1auth=bearer {token()}\1c=d e\1\1",
                malformed_extension=f"n,,\1auth=Bearer {token()}\1a_b=c\1\1",
                second_token=f"n,,\1auth=Bearer {token()}\1auth=Bearer x\1\1",
                other_user=f"n,a=bob,\1auth=Bearer {token()}\1\1",
            ),
        }

    def _keys(self, provider_url):
        first, second, weak = self._rsa, self._other_rsa, rsa.generate_private_key(65537, 1024)
        p256, p384 = (ec.generate_private_key(curve) for curve in (ec.SECP256R1(), ec.SECP384R1()))
        token, oauth, edwards = self._token, self._oauth, ed25519.Ed25519PrivateKey.generate()
        certificate = Identity("CN=provider", key=second).certificate
        chain = [b64encode(certificate.public_bytes(DER)).decode()]
        thumbprint = base64url_encode(certificate.fingerprint(hashes.SHA1())).decode()
        nullable = "alg", "use", "key_ops", "x5t", "x5c"
        trust = {"ssl.truststore.type": "PEM", "ssl.truststore.location": self.authority_store}
        return {
            "key ids": oauth(
                [
                    jwk(first, kid="a"),
                    jwk(second, kid="b"),
                    jwk(p256, kid="a"),
                    jwk(p384, kid="a"),
                    jwk(edwards),
                ],
                {
                    "RSA": token(kid="a"),
                    "PSS": token(second, "PS384", kid="b"),
                    "P-256": token(p256, "ES256", kid="a"),
                    "P-384": token(p384, "ES384", kid="a"),
                    "EdDSA": token(edwards, "EdDSA"),
                    "id of another key": token(kid="b"),
                    "unknown id": token(edwards, "EdDSA", kid="c"),
                    "no id, first key": token(),
                    "no id, second key": token(second),
                },
            ),
            "thumbprints": oauth(
                [
                    jwk(first, kid="a", x5t="AAAA"),
                    jwk(second, kid="b", x5c=chain),
                    jwk(first, kid="c", x5c=chain),
                ],
                {
                    "stated": token(x5t="AAAA"),
                    "from the certificate": token(second, x5t=thumbprint),
                    "of another key": token(kid="a", x5t=thumbprint),
                    "certificate of another key": token(kid="c"),
                },
            ),
            "restricted keys": oauth(
                [
                    jwk(weak, kid="weak"),
                    jwk(first, kid="enc", use="enc"),
                    jwk(first, kid="wrap", key_ops=["wrapKey"]),
                    jwk(first, kid="pair", alg="PS256"),
                    jwk(second, kid="pair", alg="RS256"),
                    jwk(first, kid="one", alg="RS256"),
                    jwk(p256, kid="curve"),
                    {"kty": "oct", "kid": "shared", "k": base64url_encode(b"k" * 32).decode()},
                ],
                {
                    "1,024 bits": token(weak, kid="weak"),
                    "no id, after a short key": token(),
                    "for encryption": token(kid="enc"),
                    "for wrapping": token(kid="wrap"),
                    "chosen by algorithm": token(second, kid="pair"),
                    "another algorithm": token(first, "RS512", kid="one"),
                    "symmetric": token(b"k" * 32, "HS256", kid="shared"),
                    "another curve": token(p256, "ES384", kid="curve"),
                },
            ),
            "null members of keys": oauth(
                [jwk(first, kid=name, **{name: None}) for name in nullable],
                {name: token(kid=name, x5t=thumbprint) for name in nullable},
            ),
            "empty members of keys": self._empty_members(p256),
            "provider with a private authority": oauth(provider_url, {"valid": token(kid="a")}, trust),
            "provider with an unknown authority": replace(
                oauth(provider_url, {"valid": token(kid="a")}), alone=True
            ),
        }

    def _empty_members(self, p256):
        token, first, second = self._token, self._rsa, self._other_rsa
        empty = {"alg": "", "use": "", "key_ops": [], "x5t": "", "x5c": []}
        return self._oauth(
            [jwk(first, kid=name, **{name: value}) for name, value in empty.items()]
            + [jwk(p256, kid="curve", alg="")],
            {name: token(kid=name) for name in empty}
            | {
                "alg, signed by another key": token(second, kid="alg"),
                "alg, symmetric": token(b"k" * 32, "HS256", kid="alg"),
                "alg of a curve": token(p256, "ES256", kid="curve"),
            },
        )


def jwk(key, **members):
    name = {rsa.RSAPrivateKey: "RS256", ec.EllipticCurvePrivateKey: "ES256", object: "EdDSA"}
    algorithm = jwt.get_algorithm_by_name(next(name[kind] for kind in name if isinstance(key, kind)))
    public = algorithm.to_jwk(key.public_key(), as_dict=True)
    public.pop("key_ops", None)
    return public | members
