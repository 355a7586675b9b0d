"""Benchmarks that start their own servers. The report shows what they print."""

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from benchmarks.compare.host import ROOT
from benchmarks.compare.results import OURS, Results
from benchmarks.tables import NEITHER_SYNCS, UNSYNCED

TIMEOUT_S = 900
TEST_BROKERS = "Test brokers do not sync."


@dataclass(frozen=True, kw_only=True)
class Program:
    """One section of the report.

    Attributes:
        syncs: says which brokers sync.
        installs: it takes `--python` and installs Barnabas itself. The others run the checkout.
        runs_on_request: to save time, it runs only if `--workloads` names it.
        options, quick_options: its arguments in a normal run, and with `--quick`.
    """

    title: str
    module: str
    method: str
    syncs: str
    installs: bool = False
    runs_on_request: bool = False
    options: str = ""
    quick_options: str = ""

    def run(self, name: str, python: str, results: Results, *, quick: bool) -> None:
        command = [sys.executable, "-m", self.module, *(["--python", python] if self.installs else [])]
        command += (self.quick_options if quick else self.options).split()
        status, output = _run_in_own_group(command)
        print(output, flush=True)
        if output:
            results.add(workload=name, output=output)
        if status != 0:
            failed = f"not finished after {TIMEOUT_S} s" if status is None else f"exit status {status}"
            results.add(workload=name, case="all", server=OURS, failed=failed)


def _run_in_own_group(command: list[str]) -> tuple[int | None, str]:
    """Return the exit status, or None after a timeout, and the output. Its servers and files go with it."""
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch:
        output = Path(scratch, "output")
        with output.open("w") as file:
            environment = os.environ | {"TMPDIR": scratch}
            process = subprocess.Popen(
                command, cwd=ROOT, env=environment, stdin=subprocess.DEVNULL, stdout=file, process_group=0
            )
        try:
            status = process.wait(TIMEOUT_S)
        except subprocess.TimeoutExpired:
            status = None
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        return status, output.read_text().strip()


PROGRAMS = {
    "pacing": Program(
        title="Catching up with and without pacing",
        module="benchmarks.pacing",
        syncs=NEITHER_SYNCS,
        quick_options="--quick",
        installs=True,
        method="The catching-up case of Application traffic is repeated in a network namespace, with each"
        " congestion control as the system's default. BBR paces sends with kernel timers, also over loopback."
        " Barnabas gives such connections reno instead, and Apache Kafka does not. Reno shows what"
        " to expect on a system without pacing, such as one with Linux's default, CUBIC. The result for this"
        " machine's own congestion control is published under [Application traffic](#application-traffic).",
    ),
    "scale": Program(
        title="Scale",
        module="benchmarks.scale",
        syncs=UNSYNCED,
        runs_on_request=True,
        options="--seconds 0.3",
        quick_options="--factors 1 --seconds 0.1",
        installs=True,
        method="Each dimension of a broker goes from a usual size to 10 and 100 times that, with a new broker"
        " for each size. Growth is the CPU per unit, including that of child processes, relative to the usual"
        " size; fixed costs weigh most there. The longest pause is the longest round trip of a second client"
        " that asks every 10 ms. Memory is the broker's resident size afterwards. A load that can be"
        " repeated has three rounds of at least 0.3 s, with the median CPU and the longest pause of all;"
        " the others are measured once. The backlogs are hard links to"
        " one segment of 16 KB batches in the page cache. The producers come from a snapshot, and have one"
        " batch each.",
    ),
    "cluster": Program(
        title="Clusters",
        module="benchmarks.cluster",
        syncs=f"{NEITHER_SYNCS} The exception is the row with `flush.messages=1`, where both do.",
        options="--partitions 1000 --fewer-rows",
        quick_options="--quick --partitions 1000 --fewer-rows",
        installs=True,
        method="Three Barnabas brokers and then three Apache Kafka brokers run under one Apache Kafka"
        " controller, with replication factor 3, `min.insync.replicas=2` and `acks=all`. The clusters do not"
        " run at the same time, so their runs are not paired. Rates are medians of three 1-second runs, and a"
        " ratio divides the two medians. Kafka first warms up until its JIT compilers are idle, for at most a"
        " minute before the first case and 10 seconds before the others. The Produce cases keep one request"
        " in flight per connection. Catch-up adds a replica to a partition of about 1 GB. The 1,000"
        " partitions are idle. Failover is one `kill -9`, timed until every partition has a leader; the"
        " controller's 9-second session timeout is most of it. All processes share the CPUs, which favors the"
        " single-threaded broker.",
    ),
    "bulk-reads": Program(
        title="The limits of catching up",
        module="benchmarks.bulk_reads",
        syncs=UNSYNCED,
        quick_options="--rounds 1",
        method="Four connections repeatedly fetch 170 KB from each of 12 partitions. Barnabas is compared"
        " with a bare server that parses nothing, and sends a stored response with one `sendfile` call on a"
        " thread for each connection. The p99 latency is that of another client, which sends 1,000 small"
        " plaintext fetches a second. There are nine rounds of half a second.",
    ),
    "links": Program(
        title="Far and slow links",
        module="benchmarks.links",
        syncs=NEITHER_SYNCS,
        runs_on_request=True,
        quick_options="--seconds 10",
        method="A group consumer with default settings reads 5,280 records of 10 KB from 48 partitions, once,"
        " timed from its launch. Each consumer has a network namespace and a link of its own, limited by `tc"
        " tbf` or delayed by a relay. Autotuned means that Kafka's two `socket.*.buffer.bytes` are -1, the"
        " default of Barnabas. Kafka has no warm-up. The benchmark needs root. At 50 ms, Java's receive"
        " buffer of 64 KiB is the limit for both brokers. A consumer gets no records from Kafka if a [full"
        " response outlasts its timeout](concepts/fetch.md#slow-links).",
    ),
    "test-brokers": Program(
        title="Test brokers",
        module="benchmarks.testing_kit",
        syncs=TEST_BROKERS,
        options="--rounds 9 --brokers 300",
        quick_options="--rounds 1 --brokers 10",
        method="`barnabas serve`, a test broker and a three-broker test cluster take turns to start, each"
        " timed until Metadata lists all brokers. A process's first test broker or cluster also waits for the"
        " helper process that forks brokers. Then 300 small tests run, each on a new broker, to show whether"
        " the test process or the helper leaks resources.",
    ),
    "test-libraries": Program(
        title="Test libraries",
        module="benchmarks.testing_libraries",
        syncs=TEST_BROKERS,
        runs_on_request=True,
        quick_options="--rounds 2",
        method="A Python, a Java, a Go and a Node.js process take turns to start a broker, timed until the"
        " call returns. The first call also starts the background processes that launch brokers. The Later"
        " column is the median of the next 40 calls.",
    ),
    "registry": Program(
        title="Schema registry",
        module="benchmarks.schema_registry",
        syncs=TEST_BROKERS,
        options="--rounds 9 --schemas 2000",
        quick_options="--rounds 1 --schemas 200",
        method="A test broker with a registry and `barnabas serve` take turns to start. Then schemas are"
        " looked up by id among 100 and among 2,000. Avro schemas of 33 KB are registered in subjects that"
        " have 3 or 300 versions. Finally, a registered schema is looked up while four clients register"
        " schemas of 100 KB.",
    ),
    "tiered": Program(
        title="Tiered storage",
        module="benchmarks.tiered",
        syncs=UNSYNCED,
        options="--mib 512",
        quick_options="--mib 512 --rounds 1",
        method="MinIO on loopback holds a topic of 512 MiB, twice the broker's download cache. A scan in"
        " fetches of 1 MiB is compared with one GET of an object of the same size, first directly and then"
        " through a proxy that delays each GET by 50 ms. The p99 latency is that of another client's 1,000"
        " small local fetches a second. To save time, there are only three rounds. Store, proxy, broker and"
        " client share the CPUs, and a scan also verifies checksums and sends the bytes through a second"
        " socket.",
    ),
    "security": Program(
        title="ACLs and quotas",
        module="benchmarks.security",
        syncs=UNSYNCED,
        options="--seconds 20",
        quick_options="--seconds 5",
        method="A Barnabas with ACLs or quotas is compared with one without; ratios are medians of nine"
        " alternating rounds. Half of the ACLs are prefixes, and decisions are cached, so the ACL cases"
        " measure cache hits. A producer and a consumer that ignore throttle times have quotas of 1 MiB/s,"
        " while another client sends 1,000 small fetches a second.",
    ),
    "kerberos": Program(
        title="Kerberos",
        module="benchmarks.kerberos",
        syncs=TEST_BROKERS,
        quick_options="--rounds 1",
        method="There are nine alternating rounds. A test broker is started with and without `kerberos=True`."
        " Then 1,000 connections in turn log in to one broker, with GSSAPI or with PLAIN.",
    ),
    "production-settings": Program(
        title="Production settings",
        module="benchmarks.production_settings",
        syncs=NEITHER_SYNCS,
        installs=True,
        quick_options="--rounds 1 --warm-up 0",
        method="Each setting is compared with a Barnabas that lacks it, and with an Apache Kafka that has it."
        " There are nine alternating rounds of half a second. No client reaches its byte-rate quota. The rows"
        " for racks and for the reassignment use clusters, whose nodes share the CPUs.",
    ),
    "first-read": Program(
        title="First read after a restart",
        module="benchmarks.first_read",
        syncs=UNSYNCED,
        quick_options="--rounds 1 --mib 8",
        method="One client reads a partition of 256 MiB in fetches of 1 MiB over loopback, twice after each"
        " of nine restarts. The log is in the page cache, and only the first read verifies it. Records have"
        " 100 bytes. The figures are medians of the CPU time of all the broker's threads, with the range of"
        " the ratio in brackets. The last column also includes loading the log from the disk. Without the C"
        " extension, and on Windows, Python verifies each batch, which costs several times more for batches"
        " of one record. The row for overlayfs needs root.",
    ),
    "scrub": Program(
        title="Scrub",
        module="benchmarks.scrub",
        syncs=UNSYNCED,
        options="--rounds 6 --seconds 0.3",
        quick_options="--rounds 1 --seconds 0.1",
        method="Two brokers hold 200 MB in the page cache. One continuously scrubs (verifies) its logs at the"
        " default rate, and the other never does. Ratios are medians of six alternating 0.3-second rounds of"
        " the application traffic, during which the broker not being measured is suspended.",
    ),
    "backup": Program(
        title="Backups",
        module="benchmarks.backup",
        syncs=UNSYNCED,
        quick_options="--quick",
        method="A running broker with 16 KB batches in the page cache is backed up once to the same disk. The"
        " plain copy is `cp -a` and `sync -f`, which verify nothing. The pause is the longest round trip of a"
        " client that sends ApiVersions every 5 ms during the backup.",
    ),
    "search": Program(
        title="Finding a record",
        module="benchmarks.search",
        syncs=UNSYNCED,
        quick_options="--quick",
        method="librdkafka writes values of 200 bytes to six partitions, each record with a key of its own."
        " `barnabas consume --key` and `kcat | grep` then take turns to find one key, six times each, and"
        " must print the same record. Each is timed from its launch, with the topic in the page cache. The"
        " smaller topic shows whether memory grows with the topic. The second table has the CPU time for"
        " finding one header, of the console's process and of `consume`, without the broker's. The third has"
        " the same for one key with the key format `int`.",
    ),
    "tools": Program(
        title="Commands and console at two sizes",
        module="benchmarks.operator_tools",
        syncs="Barnabas syncs records before it responds.",
        quick_options="--quick",
        method="Each task runs once at a small size, and once at a hundred times that. A command is timed"
        " from its launch, and its memory is its peak resident size. Growth is the time for each item at"
        " the large size, divided by that at the small size, which includes starting the command. The dead"
        " letters have values of 200 bytes, in six partitions. The file has JSON lines of that size, and"
        " the check refuses its last line, so nothing is sent. The Avro records have a string of that size.",
    ),
    "upkeep": Program(
        title="Cluster commands at two sizes",
        module="benchmarks.upkeep",
        syncs=UNSYNCED,
        quick_options="--quick",
        method="Four Barnabas brokers run under the embedded controller, and three of them have every"
        " partition, in topics of ten. Each command is timed from its launch, and the table has the median of"
        " five runs. The last row times only the planner, for a cluster that grows from 20 to 30 brokers in"
        " three racks.",
    ),
    "console": Program(
        title="Web console",
        module="benchmarks.console",
        syncs=UNSYNCED,
        options="--rounds 3",
        quick_options="--parked 100 --rounds 1",
        method="The table gives the latency of a client that sends 2,000 small fetches a second, while"
        " 10,000 other fetches are parked. Each row is measured three times, for 4 seconds. The console's"
        " Fetches page is opened in two ways. A script sends only the page's HTTP requests, to imitate a"
        " browser on another machine. Then Chromium shows the page, sharing the broker's CPUs.",
    ),
}
