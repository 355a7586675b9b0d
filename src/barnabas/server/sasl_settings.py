"""Builds SASL listeners from the settings. Imported only when there is one."""

from __future__ import annotations

import logging
import secrets
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from barnabas.base.clock import Clock
from barnabas.config.ineffective import HAS_PLACEHOLDER, is_placeholder
from barnabas.config.settings import Settings
from barnabas.handlers.authentication import Mechanism, SaslGate
from barnabas.metadata.image import MetadataImage
from barnabas.net.contracts import ConnectionHandler
from barnabas.net.reactor import Reactor
from barnabas.security import java_properties, kerberos_config, krb5_conf
from barnabas.security.delegation import TokenLogins
from barnabas.security.errors import SecurityConfigError
from barnabas.security.jaas import JAAS_FILE, LoginModule, parse_jaas, read_jaas_file, unused_options
from barnabas.security.principal_rules import KerberosRules
from barnabas.security.sasl.exchange import (
    GSSAPI,
    MECHANISMS,
    OAUTHBEARER,
    PLAIN,
    ServerExchange,
    check_mechanism,
)
from barnabas.security.sasl.oauthbearer import OAuthBearerServer
from barnabas.security.sasl.plain import PlainServer, digest
from barnabas.security.sasl.scram import SCRAM, ScramServer
from barnabas.server.tls_settings import own_or_shared
from barnabas.system.extras import install_hint
from barnabas.system.worker import RunBlocking

if TYPE_CHECKING:
    from barnabas.security.tokens import TokenValidator
    from barnabas.security.unsigned_tokens import UnsignedValidator

_log = logging.getLogger(__name__)

_BUILT_IN_CLASSES: Final = "org.apache.kafka.common.security."
_MODULES: Final = {
    name.upper(): f"{_BUILT_IN_CLASSES}{name.lower()}.{name}LoginModule"
    for name in ("Plain", "Scram", "OAuthBearer")
} | {GSSAPI: kerberos_config.LOGIN_MODULE}
_HANDLER_KEY: Final = "sasl.server.callback.handler.class"
_TOKEN_HANDLER: Final = f"{_BUILT_IN_CLASSES}oauthbearer.OAuthBearerValidatorCallbackHandler"
_UNSIGNED_HANDLER: Final = "OAuthBearerUnsecuredValidatorCallbackHandler"
_UNSIGNED_RESTRICTIONS: Final = ("unsecuredValidatorRequiredScope", "unsecuredValidatorPrincipalClaimName")
"""Without the handler for signed tokens, these options decide on Kafka who is let in, and as whom."""
_KEY_FILE_REFRESH_MS: Final = 5000


@dataclass(frozen=True, slots=True)
class MechanismSettings:
    """The settings of one SASL mechanism on one listener."""

    settings: Settings
    listener: str
    mechanism: str

    def __getitem__(self, name: str) -> Any:
        own = self.prefixed(name)
        return own_or_shared(self.settings, self.listener, name) if own is None else own

    @property
    def prefix(self) -> str:
        """The prefix that Kafka requires for the keys of a login module and its callback handler."""
        return f"listener.name.{self.listener}.{self.mechanism}.".lower()

    def prefixed(self, name: str) -> Any:
        """Return the value of `listener.name.<listener>.<mechanism>.<name>`, or None if it is not set."""
        return self.settings.for_listener(f"{self.listener}.{self.mechanism}", name)

    @property
    def is_unsigned(self) -> bool:
        """Whether this is a test broker whose settings ask for the unsigned tokens of Kafka's default."""
        if self.mechanism != OAUTHBEARER or not self.settings.accepts_unsigned_tokens:
            return False
        if handler := self.prefixed(_HANDLER_KEY):
            return bool(handler.endswith(_UNSIGNED_HANDLER))
        has_login_module = self.settings.text(JAAS_FILE) or self["sasl.jaas.config"]
        return bool(has_login_module) and not self["sasl.oauthbearer.jwks.endpoint.url"]

    def warn_of_departure(self, advice: str) -> None:
        _log.warning("listener %s: Apache Kafka would not accept this setup: %s", self.listener, advice)

    def login_options(self) -> dict[str, str]:
        """Return the options of the mechanism's login module, from `sasl.jaas.config` or the JAAS file."""
        modules = self._modules()
        if any(module.name not in _MODULES.values() for module in modules):
            raise SecurityConfigError(
                "only Kafka's PlainLoginModule, ScramLoginModule and OAuthBearerLoginModule, and Java's "
                "Krb5LoginModule, are supported"
            )
        options: dict[str, str] = {}
        for module in reversed(modules):  # the first module that has an option wins
            if module.name == _MODULES[self.mechanism.partition("-")[0]]:
                options |= module.options
        if positions := [position for module in modules for position in module.needs_quotes]:
            self.warn_of_departure(f"JAAS options need double quotes at {'; '.join(positions)}")
        uses_https = self.mechanism == OAUTHBEARER and any(
            (self[f"sasl.oauthbearer.{kind}.endpoint.url"] or "").startswith("https:")
            for kind in (("jwks", "token") if self.settings.is_clustered else ("jwks",))
        )
        properties = self.settings.system_properties
        classes = [module.name for module in modules]
        java_properties.check_login(properties, classes, self.mechanism, options.get("principal"))
        if uses_https:
            has_truststore = any(options.get(f"ssl.truststore.{key}") for key in ("location", "certificates"))
            where = "the login module's ssl.truststore.location"
            java_properties.check_certificates(properties, None if has_truststore else where)
        names = [name for name in options if not (name.startswith("unsecured") and self.is_unsigned)]
        if unused := unused_options(self.mechanism, names, uses_https=uses_https):
            _log.warning(
                "listener %s: these %s login module options have no effect: %s",
                self.listener,
                self.mechanism,
                ", ".join(unused),
            )
        return options

    def kerberos_options(self, mechanism_key: str) -> dict[str, str]:
        """Return `login_options` for GSSAPI, and apply Java's properties for Kerberos."""
        if not (options := self.login_options()):
            raise SecurityConfigError(
                f"{mechanism_key} is Kerberos (GSSAPI, the default), which needs "
                f"{self.prefix}sasl.jaas.config="
                f'{_MODULES[GSSAPI]} required useKeyTab=true storeKey=true keyTab="FILE" principal="NAME"; '
                f"or use one of {', '.join(one for one in MECHANISMS if one != GSSAPI)}"
            )
        kerberos_config.use_krb5_conf(self.settings.text(kerberos_config.CONF_PROPERTY))
        krb5_conf.apply_java_view(self.settings.system_properties, limits_requests=self.settings.is_clustered)
        return options

    def _modules(self) -> list[LoginModule]:
        key, location = "sasl.jaas.config", self.settings.text(JAAS_FILE)
        # Kafka reads the key only with both prefixes. Without a file, it would not start at all.
        text = self.prefixed(key) if location else self[key]
        if text:
            if not self.prefixed(key):
                self.warn_of_departure(f"rename {key} to {self.prefix}{key}")
            module = parse_jaas(str(text))
            if module.name != _MODULES[self.mechanism.partition("-")[0]] and module.options:
                _log.warning(
                    "listener %s: %s ignores another mechanism's %s; give it its own login module in "
                    "%ssasl.jaas.config",
                    self.listener,
                    self.mechanism,
                    key,
                    self.prefix,
                )
            return [module]
        if not location:
            return []
        sections = read_jaas_file(location, self.settings.system_properties)
        return sections.get(f"{self.listener.lower()}.KafkaServer") or sections.get("KafkaServer", [])


@dataclass(frozen=True, slots=True)
class SaslListeners:
    """Creates the SaslGate of each listener. `image` is not called until a client logs in."""

    settings: Settings
    reactor: Reactor
    clock: Clock
    image: Callable[[], MetadataImage]
    run_blocking: RunBlocking
    check_ticket: RunBlocking | None = None
    """For Kerberos, whose logins must not wait behind a call to an identity provider."""

    def gate(self, listener: str, inner: ConnectionHandler) -> SaslGate:
        """Return the handler that enforces SASL logins on a listener, or raise SecurityConfigError."""
        setting: Callable[[str], Any] = partial(own_or_shared, self.settings, listener)
        mechanisms = {}
        for name in setting("sasl.enabled.mechanisms") or [""]:
            check_mechanism("sasl.enabled.mechanisms", name)
            own = MechanismSettings(self.settings, listener, name)
            mechanisms[name] = Mechanism(self._starter(own), own["connections.max.reauth.ms"])
        return SaslGate(
            inner=inner,
            mechanisms=mechanisms,
            clock=self.clock,
            call_later=self.reactor.call_later,
            throttle=self.reactor.throttle,
            frame_bytes_max=setting("sasl.server.max.receive.size"),
            timeout_ms=setting("sasl.authentication.timeout.ms"),
            failure_delay_ms=setting("connection.failed.authentication.delay.ms"),
        )

    def _starter(self, own: MechanismSettings) -> Callable[[], ServerExchange]:
        for key in (_HANDLER_KEY, "sasl.oauthbearer.jwt.validator.class"):
            if own[key] and not own[key].startswith(_BUILT_IN_CLASSES):
                raise SecurityConfigError(f"{key}: the Java class {own[key]} cannot be loaded")
        if own.mechanism == GSSAPI:
            return self._kerberos(own)
        options = own.login_options()
        if own.mechanism == OAUTHBEARER:
            return partial(OAuthBearerServer, self._validator(own, options), self.clock)
        if own.mechanism == PLAIN:
            passwords = {key: text for key, text in options.items() if key.startswith("user_")}
            if any(map(is_placeholder, passwords.values())):  # the settings' check does not see a JAAS file
                raise SecurityConfigError(f"a PLAIN user {HAS_PLACEHOLDER}; write the password itself")
            digests = {key.removeprefix("user_"): digest(text) for key, text in passwords.items()}
            if not digests:
                raise SecurityConfigError(
                    f"PLAIN has no users: set listener.name.{own.listener.lower()}.plain.sasl.jaas.config="
                    f'{_BUILT_IN_CLASSES}plain.PlainLoginModule required user_NAME="PASSWORD";'
                )
            return partial(PlainServer, digests)
        scram, secret = SCRAM[own.mechanism], secrets.token_bytes(32)

        def find(user: str) -> Any:
            return self.image().security.scram_credentials.get((scram.number, user))

        tokens = None
        if key := self.settings.text("delegation.token.secret.key") or "":
            tokens = TokenLogins(scram, key, lambda: self.image().security, self.clock)
        return lambda: ScramServer(scram, find, secrets.token_hex(16), secret, tokens)

    def _kerberos(self, own: MechanismSettings) -> Callable[[], ServerExchange]:
        keytab = kerberos_config.keytab_of(own.kerberos_options("sasl.enabled.mechanisms"))
        if keytab is None:
            raise SecurityConfigError("a listener's Krb5LoginModule needs useKeyTab=true")
        kerberos_config.load_library()
        from barnabas.security.sasl import gss, kerberos  # noqa: PLC0415 - needs an extra

        key = kerberos.service_key(*keytab)
        texts, realm = own["sasl.kerberos.principal.to.local.rules"], gss.default_realm()
        if not realm and "DEFAULT" in texts:
            _log.warning(
                "listener %s: krb5.conf has no default_realm, so the rule DEFAULT of "
                "sasl.kerberos.principal.to.local.rules admits nobody. If a file that krb5.conf includes "
                "sets it, remove that file's indentation: MIT's library skips an indented first section",
                own.listener,
            )
        rules = KerberosRules(texts, realm)
        return partial(kerberos.KerberosServer, key, rules, self.check_ticket or self.run_blocking)

    def _validator(
        self, own: MechanismSettings, options: dict[str, str]
    ) -> TokenValidator | UnsignedValidator:
        try:
            import cryptography  # noqa: F401, PLC0415 - without it, PyJWT would skip every key

            from barnabas.security import client_tls, documents, tokens, unsigned_tokens  # noqa: PLC0415
        except ImportError:
            raise SecurityConfigError(f"OAUTHBEARER needs {install_hint('oauth')}") from None
        if own.is_unsigned:
            return unsigned_tokens.UnsignedValidator(options)
        endpoint = "sasl.oauthbearer.jwks.endpoint"
        url, refresh_ms = own[f"{endpoint}.url"] or "", own[f"{endpoint}.refresh.ms"]
        if not url.startswith(documents.SCHEMES):
            other = "unsigned tokens are not accepted"
            if self.settings.accepts_unsigned_tokens:
                other = "or remove the settings of OAUTHBEARER, and use the test broker's argument oauth"
            raise SecurityConfigError(f"set {endpoint}.url to an https: or file: URL; {other}")
        java_properties.check_url(self.settings.system_properties, url)
        for claim in ("audience", "issuer"):
            expected, waiver = (
                f"sasl.oauthbearer.expected.{claim}",
                f"sasl.oauthbearer.allow.unverified.{claim}",
            )
            if not any((own[expected], own[waiver])):
                raise SecurityConfigError(f"set {expected}, or {waiver}=true to accept any {claim}")
        if own.prefixed(_HANDLER_KEY) != _TOKEN_HANDLER:
            if restricting := [name for name in _UNSIGNED_RESTRICTIONS if options.get(name, "").strip()]:
                raise SecurityConfigError(
                    f"the login module's {restricting[0]} applies only to unsigned tokens, which are not "
                    "accepted; remove it"
                )
            own.warn_of_departure(f"signed tokens need {own.prefix}{_HANDLER_KEY}={_TOKEN_HANDLER}")
        read = partial(documents.read_document, url, tls=client_tls.provider_tls(url, options))
        if url.startswith("file:"):
            refresh_ms = min(refresh_ms, _KEY_FILE_REFRESH_MS)
            try:
                if not tokens.can_verify(tokens.parse_keys(read())):
                    raise OSError("the file has no signature key: EC, EdDSA, or RSA of 2,048 bits or more")
            except OSError as error:
                raise SecurityConfigError(f"{endpoint}.url: {error}") from None
        backoff_ms = own[f"{endpoint}.retry.backoff.ms"], own[f"{endpoint}.retry.backoff.max.ms"]
        key_set = tokens.KeySet(read, self.run_blocking, self.reactor.call_later, backoff_ms)
        self.reactor.call_soon(partial(key_set.refresh_every, refresh_ms))
        return tokens.TokenValidator(
            key_set=key_set,
            issuer=own["sasl.oauthbearer.expected.issuer"] or None,
            audiences=own["sasl.oauthbearer.expected.audience"],
            subject_claim=own["sasl.oauthbearer.sub.claim.name"],
            scope_claim=own["sasl.oauthbearer.scope.claim.name"],
            clock_skew_s=own["sasl.oauthbearer.clock.skew.seconds"],
        )
