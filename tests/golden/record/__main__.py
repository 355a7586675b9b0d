"""Record golden files from Apache Kafka: `python -m tests.golden.record NAME...`. Needs Java.

Ids, ports and times differ from run to run, so each recording is a new baseline. After `fetch_logs`, record
`fetch` too.
"""

import argparse
import gzip
import subprocess
import tempfile
from contextlib import closing
from pathlib import Path

from harness import toolchain
from harness.jvm import java
from harness.kafka import ApacheKafka
from tests.golden import exchanges, script
from tests.golden.client_traffic import play_clients
from tests.golden.proxy import RecordingProxy
from tests.golden.record import group_log, log, request_log
from tests.interop.assignor_oracle.ask import ask
from tests.interop.assignor_oracle.cases import RECORD, cases
from tests.scenarios.fetch.logs import write_logs
from tests.scenarios.suite import GOLDEN
from tests.scenarios.suites import SUITES


def assignors(_folder: Path) -> None:
    text = "".join(f"{result}\n" for result in ask([line for line, _ in cases()]))
    RECORD.write_bytes(gzip.compress(text.encode(), mtime=0))


def batches(_folder: Path) -> None:
    classes = toolchain.compiled_java(GOLDEN.parent / "interop" / "batch_oracle")
    subprocess.run(java("BatchOracle", "write", str(GOLDEN / "batches"), classes=classes), check=True)


def frames(folder: Path) -> None:
    with closing(RecordingProxy()) as proxy:
        address = f"127.0.0.1:{proxy.port}"
        with ApacheKafka(folder, overrides={"advertised.listeners": f"PLAINTEXT://{address}"}) as broker:
            proxy.target_port = broker.port
            scripted = list(script.play(broker.port))
            play_clients(address, proxy)
        exchanges.save([*scripted, *proxy.exchanges()])


RECORDERS = {suite.name: suite.record for suite in SUITES} | {
    "assignors": assignors,
    "batches": batches,
    "fetch_logs": write_logs,
    "frames": frames,
    "group_log": group_log.record,
    "log": log.record,
    "request_log": request_log.record,
}

if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m tests.golden.record", description=__doc__)
    parser.add_argument("names", nargs="+", choices=RECORDERS)
    for name in parser.parse_args().names:
        # The path ends up in DescribeLogDirs responses, so keep a personal TMPDIR out of it.
        with tempfile.TemporaryDirectory(prefix="golden-", dir="/tmp") as scratch:
            RECORDERS[name](Path(scratch) / "kafka")
        print(f"recorded {name}")
