"""Loads settings as the container image does, from files in memory."""

from barnabas.config.settings import load_settings
from barnabas.config.sources import BUILT_IN

SASL = "listeners=SASL_PLAINTEXT://:9092\n"
MUTUAL = "listeners=SSL://:9092\nssl.client.auth=required\n"
MOUNTED = "/mnt/shared/config/server.properties"


def load(mounted=None, *, files=(), overrides=(), **variables):
    def read_text(path):
        found = (mounted or {}).get(path, FileNotFoundError())
        if isinstance(found, OSError):
            raise found
        return found

    environ = {"BARNABAS_IMAGE": "1"} | {f"KAFKA_{name}": text for name, text in variables.items()}
    return load_settings(
        files=files, environ=environ, read_text=read_text, overrides=overrides, data_dir=("/own", BUILT_IN)
    )
