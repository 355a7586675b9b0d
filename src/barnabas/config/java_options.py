"""Java system properties: the `-D` options that Kafka's scripts and the JVM take from the environment."""

import re
from collections.abc import Mapping
from typing import Final

from barnabas.config.sources import SettingSource, Values

_VARIABLES: Final = (
    "JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "KAFKA_HEAP_OPTS", "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS", "KAFKA_JMX_OPTS", "KAFKA_LOG4J_OPTS", "KAFKA_OPTS", "EXTRA_ARGS", "_JAVA_OPTIONS",
)  # fmt: skip
"""In the order in which the JVM sees them."""

_QUOTED: Final = r""""([^"]*)"|'([^']*)'"""
_PLACEHOLDER: Final = r"(?s)\$\{\{.*?(?:\}\}|\Z)|\$\{([^}]*)\}"


def system_properties(environ: Mapping[str, str]) -> Values:
    """Return the Java system properties that `-D` options in the environment set. The last one wins."""
    found = {}
    for variable in _VARIABLES:
        text = environ.get(variable, "")
        if "JAVA" in variable:  # the JVM removes quotes; a shell that expands a variable does not
            words = re.finditer(rf"(?a)(?:{_QUOTED}|\S)+", text)
            options = [re.sub(_QUOTED, r"\1\2", word[0]) for word in words]
        else:
            # An environment file or a Compose list keeps the quotes around a whole value.
            if whole := re.fullmatch(_QUOTED, text.strip()):
                text = whole[0][1:-1]
            options = re.findall(r"[^ \t\n]+", text)
        for option in options:
            if option.startswith("-D"):
                name, _, value = option[2:].partition("=")
                found[name] = (value, SettingSource(variable))
    return found


def expand_properties(text: str, properties: Mapping[str, str]) -> str:
    """Replace each `${name}` once, as Java does in JAAS files. `${/}` is a slash, and `${{...}}` is literal.

    Raises:
        KeyError: a property is not set.
    """
    known = {**properties, "/": "/"}
    return re.sub(_PLACEHOLDER, lambda found: found[0] if found[1] is None else known[found[1]], text)
