"""Environment variables, read as the apache/kafka, Confluent and Bitnami container images read them.

Applications use the KAFKA_ prefix too, so a variable that names no key is only a warning, unless it was meant
as a setting that protects data (`ineffective.py`).
"""

import logging
import os
import re
from collections.abc import Collection, Mapping
from typing import Final

from barnabas.config.definitions import BROKER, LISTENER_PREFIX, TOPIC
from barnabas.config.java_options import system_properties
from barnabas.config.policy import unknown_reason
from barnabas.config.sources import ReadText, SettingsError, SettingSource, Values, read_file

_log = logging.getLogger(__name__)

_PREFIX: Final = "KAFKA_"
_BITNAMI_PREFIX: Final = "KAFKA_CFG_"
_BITNAMI_ALIASES: Final = {
    "KAFKA_LOGS_DIRS": "log.dirs",
    "KAFKA_MAX_MESSAGE_BYTES": "message.max.bytes",
    "KAFKA_SEGMENT_BYTES": "log.segment.bytes",
}
_LAUNCHER: Final = (
    r"KAFKA_((.*_)?OPTS|BASE_LOG_DIR|BOOTSTRAP_SERVERS|CFG|CREATE_TOPICS.*|DEBUG|HOME|MODE|VERSION)"
)
"""Variables of launch scripts, which name no setting."""

_LOG_LEVELS: Final = ("KAFKA_LOG4J_ROOT_LOGLEVEL", "KAFKA_LOG4J_LOGGERS")
"""In the image, `serve` applies these variables."""

_IGNORED_IN_IMAGE: Final = {
    r"(KAFKA_)?LOG4J_.*|KAFKA_TOOLS_LOG4J_LOGLEVEL|(KAFKA_)?LOG_LEVEL|BITNAMI_DEBUG": (
        f"set {' or '.join(_LOG_LEVELS)}"
    ),
    r"(KAFKA_.*|HOSTNAME|PORT|RACK|BROKER_ID)_COMMAND|CUSTOM_INIT_SCRIPT": "its command is not run",
    r"(KAFKA_)?JMX_.*": "there is no JMX; set KAFKA_METRICS_LISTENER",
    r"KAFKA_((HEAP|JVM_PERFORMANCE|GC_LOG)_OPTS|DEBUG)": "it configures Java",
    r"CONFLUENT_.*": "specific to Confluent Platform",
    r"ADVERTISED_(HOST|HOST_NAME|PORT|LISTENERS)": "the image reads KAFKA_ADVERTISED_LISTENERS",
}
"""Patterns of other images' variables -> why they have no effect, or what to set."""

_JAAS_FILE: Final = "java.security.auth.login.config"
_FILE_PROPERTIES: Final = (_JAAS_FILE, "java.security.krb5.conf")
_SECURITY_OPTION: Final = (
    r"(javax?\.(net\.ssl|security)|(com\.)?sun\.(security|net\.ssl)|jdk\.(tls|certpath|security)"
    r"|org\.apache\.kafka)\.[\w.]+"
)
_APPLIED_OPTION: Final = (
    r"java\.security\.krb5\.(realm|kdc)|sun\.security\.krb5\.principal"
    r"|org\.apache\.kafka\.((dis)?allowed\.login\.modules|sasl\.oauthbearer\.allowed\.urls)"
)
_UNSET_IF_EMPTY: Final = ("listeners", "advertised.listeners", "log.dirs")
_PEM_KEYS: Final = ("ssl.keystore.key", "ssl.keystore.certificate.chain", "ssl.truststore.certificates")
_SECRETS_DIR: Final = "/etc/kafka/secrets"
_SECRET_FILES: Final = {
    "KAFKA_SSL_KEYSTORE_FILENAME": "ssl.keystore.location",
    "KAFKA_SSL_KEYSTORE_CREDENTIALS": "ssl.keystore.password",
    "KAFKA_SSL_KEY_CREDENTIALS": "ssl.key.password",
    "KAFKA_SSL_TRUSTSTORE_FILENAME": "ssl.truststore.location",
    "KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "ssl.truststore.password",
}
_USERS: Final = "KAFKA_CLIENT_USERS"
PASSWORDS: Final = "KAFKA_CLIENT_PASSWORDS"
_BITNAMI: Final = SettingSource("default of the Bitnami image")


def variable_to_key(variable: str) -> str:
    """Return the key a KAFKA_* or KAFKA_CFG_* variable sets: `___` is `-`, `__` is `_`, `_` is a dot."""
    rest = variable.removeprefix(_PREFIX).lower()
    if variable.startswith(_BITNAMI_PREFIX):
        rest = re.sub("sasl_(?=ssl|plaintext)", "sasl__", rest.removeprefix("cfg_"))
    return re.sub("_{1,3}", lambda run: "._-"[len(run[0]) - 1], rest)


def key_to_variable(key: str) -> str:
    return _PREFIX + key.upper().replace("_", "__").replace("-", "___").replace(".", "_")


def sasl_defaults(passwords: Mapping[str, str], listeners: Collection[str], given: Collection[str]) -> Values:
    """Return Bitnami's mechanisms, and a PLAIN login module for each SASL listener without one."""
    found = {"sasl.enabled.mechanisms": ("PLAIN,SCRAM-SHA-256,SCRAM-SHA-512", _BITNAMI)}
    options = " ".join(f"{_quoted(f'user_{user}')}={_quoted(text)}" for user, text in passwords.items())
    module = f"org.apache.kafka.common.security.plain.PlainLoginModule required {options};"
    for listener in listeners:
        prefix = f"{LISTENER_PREFIX}{listener.lower()}."
        key = f"{prefix}plain.sasl.jaas.config"
        if any(name in given for name in (key, f"{prefix}sasl.jaas.config", "sasl.jaas.config", _JAAS_FILE)):
            _log.warning(
                "listener %s: PLAIN takes its users from the JAAS settings, not %s", listener, _USERS
            )
        else:
            found[key] = (module, SettingSource(_USERS))
    return found


def _quoted(text: str) -> str:
    return '"' + re.sub(r'["\\]', r"\\\g<0>", text) + '"'


class Environment:
    """Turns environment variables into broker settings, and remembers which ones were not used."""

    def __init__(self, environ: Mapping[str, str], read_text: ReadText) -> None:
        self._environ = environ
        self._read_text = read_text
        self.system_properties = system_properties(environ)
        self.is_image = environ.get("BARNABAS_IMAGE") == "1"
        self._unused = {name for name in environ if name.startswith(_PREFIX)}
        self._is_bitnami = any(
            name.startswith(_BITNAMI_PREFIX) and variable_to_key(name) in BROKER for name in environ
        )

    def values(self) -> Values:
        """Return the broker settings in KAFKA_* variables. KAFKA_X wins over KAFKA_CFG_X, as in Bitnami."""
        weaker, stronger = self.layers()
        return weaker | stronger

    def layers(self) -> tuple[Values, Values]:
        """Return the broker settings in KAFKA_CFG_* variables, and those in the other variables."""
        bitnami: Values = {}
        found: Values = {}
        for name in _FILE_PROPERTIES:
            if given := self.system_properties.get(name):
                found[name] = (given[0].lstrip("=").strip("\"'"), given[1])
        aliases = _BITNAMI_ALIASES if self._is_bitnami else {}
        for variable in sorted(self._unused):
            name = aliases.get(variable) or variable_to_key(variable)
            if name not in BROKER and not name.startswith((LISTENER_PREFIX, "config.providers.")):
                continue
            text = self._take(variable)
            if name.endswith(_PEM_KEYS):  # the images pass values through a properties file
                text = text.replace("\\\n", "").replace("\\n", "\n")
            if text or name not in _UNSET_IF_EMPTY:
                layer = bitnami if variable.startswith(_BITNAMI_PREFIX) else found
                layer[name] = (text, SettingSource(variable))
        return bitnami, found

    def mounted_config_dir(self) -> str:
        """Return the folder that the user chose for Bitnami's mounted files, or ""."""
        return self._take("KAFKA_MOUNTED_CONF_DIR")

    def legacy_address_part(self, key: str) -> tuple[str, SettingSource] | None:
        """Take the variable of a key that Kafka 3 removed, such as advertised.host.name, if it is usable."""
        for prefix in (_PREFIX, _BITNAMI_PREFIX):
            variable = prefix + key.upper().replace(".", "_")
            text = self._environ.get(variable, "").strip("\"' ")
            # Kubernetes sets KAFKA_PORT=tcp://... for a service named kafka.
            if text not in ("", "0.0.0.0") and "://" not in text:
                self._take(variable)
                return text, SettingSource(variable)
        return None

    def cluster_id(self) -> str | None:
        """Return the cluster id in the environment, if any, to format empty log directories with."""
        for variable in ("CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"):
            text = self._take_or_read(variable).strip()
            if re.fullmatch(r"[A-Za-z0-9_.+/=-]{1,100}", text):
                return text
            if text:
                _log.warning("%s is ignored: %r is not a valid cluster id", variable, text)
        return None

    def tls_values(self, listeners: Collection[str]) -> Values:
        """Return the `ssl.*` settings from the container images' own TLS variables, for these listeners."""
        found = {}
        named = {"KAFKA_TLS_CLIENT_AUTH": "ssl.client.auth"} | {
            f"KAFKA_TLS_{name}_CLIENT_AUTH": f"{LISTENER_PREFIX}{name.lower()}.ssl.client.auth"
            for name in listeners
        }
        for variable, name in named.items():
            if text := self._take_or_read(variable):
                found[name] = (text, SettingSource(variable))
        for variable, name in _SECRET_FILES.items():
            if file := self._take(variable):
                path = os.path.join(_SECRETS_DIR, file)
                text = self._read(path) if name.endswith("password") else path
                found[name] = (text, SettingSource(variable))
        return found

    def tls_defaults(self, given: Collection[str]) -> Values:
        """Return the `ssl.*` defaults of Bitnami's image, which require client certificates; {} elsewhere.

        Args:
            given: the keys that are set. A keystore or truststore among them gets no default file.
        """
        if not self._is_bitnami:
            return {}
        kind = self._take_or_read("KAFKA_TLS_TYPE").upper() or "JKS"
        password = self._take_or_read("KAFKA_CERTIFICATE_PASSWORD")
        certs = f"{self.mounted_config_dir() or '/bitnami/kafka/config'}/certs"
        if not os.path.isdir(certs):
            certs = "/opt/bitnami/kafka/config/certs"
        found = {"ssl.client.auth": "required", "ssl.key.password": password}
        for store in ("ssl.keystore", "ssl.truststore"):
            found |= {f"{store}.type": kind, f"{store}.password": "" if kind == "PEM" else password}
        if not any(name.endswith(("ssl.keystore.location", "ssl.keystore.key")) for name in given):
            if kind == "PEM":
                found["ssl.keystore.key"] = self._read(f"{certs}/kafka.keystore.key")
                found["ssl.keystore.certificate.chain"] = self._read(f"{certs}/kafka.keystore.pem")
            else:
                found["ssl.keystore.location"] = f"{certs}/kafka.keystore.jks"
        if not any(name.endswith(("truststore.location", "truststore.certificates")) for name in given):
            trusted = self._take("KAFKA_TLS_TRUSTSTORE_FILE")
            found["ssl.truststore.location"] = trusted or f"{certs}/kafka.truststore.{kind.lower()}"
        return {name: (text, _BITNAMI) for name, text in found.items() if text}

    def client_passwords(self) -> dict[str, str]:
        """Return user -> password from Bitnami's two lists. Its well-known default password is not used."""
        if not (self._is_bitnami or self.is_image):
            return {}
        users, passwords = (
            re.findall(r"[^,; \t\r\n]+", self._take_or_read(name)) for name in (_USERS, PASSWORDS)
        )
        if passwords and not users:
            users = ["user"]
        if len(users) != len(passwords):
            raise SettingsError(
                f"{_USERS} has {len(users)} user(s), but {PASSWORDS} has {len(passwords)} password(s); "
                "commas, semicolons and spaces separate them"
            )
        if len(set(users)) < len(users):
            raise SettingsError(f"{_USERS} lists a user twice")
        if not all(text.isprintable() for text in (*users, *passwords)):
            raise SettingsError(f"{_USERS} and {PASSWORDS} must be printable text in UTF-8")
        return dict(zip(users, passwords, strict=True))

    def unused_users_variable(self) -> str | None:
        """Return a variable that lists users, if `client_passwords` has not read them."""
        names = [_USERS]
        if self._is_bitnami or self.is_image:
            names += [PASSWORDS, f"{_USERS}_FILE", f"{PASSWORDS}_FILE"]
        return next((name for name in names if name in self._unused and self._environ[name].strip()), None)

    def unknown_values(self) -> Values:
        """Return what the unused variables would set.

        Outside the image, a variable that names a topic config belongs to an application.
        """
        found = {
            variable_to_key(variable): (self._environ[variable], SettingSource(variable))
            for variable in sorted(self._unused)
            if not re.fullmatch(_LAUNCHER, variable)
        }
        return {name: given for name, given in found.items() if self.is_image or name not in TOPIC}

    def warn_unused(self) -> None:
        """Log the name, never the value, of each unused KAFKA_* variable and Java security option."""
        for name, (_, source) in self.system_properties.items():
            is_applied = name in _FILE_PROPERTIES or re.fullmatch(_APPLIED_OPTION, name)
            if name == "java.security.properties":
                _log.warning(
                    "-D%s in %s is only checked for entries that decide who is let in", name, source.text
                )
            elif not is_applied and re.fullmatch(_SECURITY_OPTION, name):
                _log.warning("-D%s in %s is ignored: it configures Java", name, source.text)
        if self.is_image:
            self._warn_of_other_images()
        for variable in sorted(self._unused):
            if variable in _SECRET_FILES:
                key = _SECRET_FILES[variable]
                _log.warning("%s is ignored: it sets %s, but no listener uses TLS", variable, key)
            elif variable in (_USERS, PASSWORDS):
                _log.warning(
                    "%s is ignored: it needs a SASL listener, set up as in Bitnami's image", variable
                )
            elif not re.fullmatch(_LAUNCHER, variable):
                _log.warning("%s is ignored: %s", variable, unknown_reason(variable_to_key(variable)))

    def _warn_of_other_images(self) -> None:
        used = set(_LOG_LEVELS)
        used.update(
            given[1].text
            for name, given in self.system_properties.items()
            if name in _FILE_PROPERTIES or re.fullmatch(_APPLIED_OPTION, name)
        )
        self._unused -= used
        for pattern, reason in _IGNORED_IN_IMAGE.items():
            for variable in sorted(self._environ.keys() - used):
                if re.fullmatch(pattern, variable) and self._take(variable):
                    _log.warning("%s is ignored: %s", variable, reason)
        for variable in ("KAFKA_OPTS", "EXTRA_ARGS"):
            if option := re.search("-javaagent|-Dlog4j", self._environ.get(variable, "")):
                _log.warning("%s in %s is ignored: it configures Java", option[0], variable)

    def _take(self, variable: str) -> str:
        self._unused.discard(variable)
        return self._environ.get(variable, "")

    def _take_or_read(self, variable: str) -> str:
        """Return a variable's value and mark it used; for Bitnami, prefer the file named by VARIABLE_FILE."""
        text = self._take(variable)
        path = self._take(f"{variable}_FILE") if self._is_bitnami else ""
        return self._read(path) if path else text

    def _read(self, path: str) -> str:
        return read_file(path, self._read_text).rstrip("\r\n")
