"""Compiles the C sources in load/ into the cache."""

import functools
import hashlib
import importlib.metadata
import os
import subprocess
from pathlib import Path

from benchmarks.traffic import BenchmarkError
from harness import toolchain

SOURCES = Path(__file__).parent / "load"


@functools.cache
def compiled(name: str) -> Path:
    """Return the program or library. librdkafka comes from confluent-kafka's wheel."""
    source = SOURCES / f"{name}.c"
    if name == "rdkafka":
        files = importlib.metadata.files("confluent-kafka") or []
        library = next((Path(file.locate()) for file in files if file.match("librdkafka*.so*")), None)
        if library is None:
            raise BenchmarkError("confluent-kafka does not bundle librdkafka on this platform")
        flags = ["-pthread", str(library), f"-Wl,-rpath,{library.parent}", "-Wl,--allow-shlib-undefined"]
    elif name == "slow_sync":
        flags = ["-shared", "-fPIC"]
    else:
        flags = ["-DWITH_TLS", "-lssl", "-lcrypto"] if toolchain.has_header("openssl/ssl.h") else []
    digest = hashlib.sha256(source.read_bytes() + " ".join(flags).encode()).hexdigest()[:12]
    target = toolchain.cache_dir() / f"bench-{name}-{digest}"
    if not target.exists():
        partial = target.with_suffix(f".{os.getpid()}")
        subprocess.run(["cc", "-std=gnu23", "-O2", "-o", partial, source, *flags], check=True)
        partial.rename(target)
    return target
