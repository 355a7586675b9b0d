"""The image's scripts on Barnabas give the output and exit codes of Apache Kafka's tools on Apache Kafka."""

import re
import shlex
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from barnabas.cli.container.links import install
from harness.broker import BarnabasBroker
from harness.kafka_tools import run_tool
from harness.ports import reserved_port
from tests.support.sync_default import LISTED_DEFAULT

pytestmark = [pytest.mark.extended, pytest.mark.timeout(600)]

CLASSES = {
    "topics": ".TopicCommand",
    "console-producer": ".ConsoleProducer",
    "console-consumer": ".consumer.ConsoleConsumer",
    "broker-api-versions": ".BrokerApiVersionsCommand",
    "cluster": ".ClusterTool",
}
READ = "console-consumer --topic script-a"
ALL_FIELDS = " ".join(
    f"--property print.{field}=true" for field in ("timestamp", "partition", "offset", "headers", "key")
)
SESSION = f"""\
topics --list --topic script.*
topics --create --topic script-a
topics --create --topic script-a
topics --create --topic script-a --if-not-exists
topics --create --topic=script.b --partitions 2 --replication-factor 1 --config cleanup.policy=compact,delete
topics --create --topic script-c --replication-factor 3
topics --create --topic script-c --config wrong=1
topics --create --topic script-c --topic script-d
topics --create
topics --list --describe
topics --list --partitions 1
topics --list --zookeeper localhost:1
topics --list --topic script-a,script.b --exclude-internal || exit 1
topics --alter --topic script.b --partitions 3
topics --alter --topic script.b --partitions 1
topics --describe --topic script.b
topics --describe --topic script
topics --describe --topic script --if-exists
topics --delete --topic script
topics --delete --topic script --if-exists
topics --delete --topic scr.pt.b
topics --create --topic script-e --config flush.messages=7
topics --describe --topic script-e
console-producer --topic script-a < one;;two
console-producer --topic script-a --property parse.key=true --property key.separator=: < k:v:w
console-producer --topic script-a --property parse.key=true < no key
console-producer --topic script-a --property parse.headers=true --property null.marker=N < h:1,i:N\tN
{READ} --from-beginning --max-messages 5 {ALL_FIELDS}
{READ} --from-beginning --timeout-ms 5000 --isolation-level read_committed
{READ} --partition 0 --offset 3 --max-messages 1 --property print.key=true --property key.separator=-
{READ} --offset 3
{READ} --from-beginning --group script --max-messages 2
{READ} --from-beginning --group script --max-messages 2
{READ} --timeout-ms 1000
console-consumer --topic script-new --timeout-ms 2000
topics --list --topic script.*
cluster cluster-id"""
"""Commands in order. Standard input follows `<`, with `;` between its lines."""

VARYING = r"(?<=TopicId: )\S+|(?<=Cluster ID: )\S+|(?<=CreateTime:)\d+"
LEFT_OUT = r"WARNING: .*metric names.*\n|.*--property is deprecated.*\n|\tElr: .*|.*multiple arguments.*\n"
"""The differences that docs/guides/container.md lists."""


@pytest.fixture(scope="module")
def script(tmp_path_factory):
    root = tmp_path_factory.mktemp("image")
    install(root)

    def run(name, *arguments, stdin=""):
        command = [root / f"opt/kafka/bin/kafka-{name}.sh", *arguments]
        return subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)

    return run


def real_script(name, *arguments):
    return run_tool(f"org.apache.kafka.tools{CLASSES[name]}", *arguments)


def outcome(status, out, err, own_default=None):
    def configs(found):
        return str(sorted(entry for entry in found[0].split(",") if entry and entry != own_default))

    signs = re.findall(r"Processed a total of \d+ messages|TopicExistsException", err)
    out = re.sub("(?<=Configs: ).*", configs, out)
    return status, re.sub(VARYING, "X", re.sub(LEFT_OUT, "", out)), signs


def test_a_session_has_the_same_output_and_exit_codes(script, tools, kafka, barnabas):
    differences = []
    for line in SESSION.splitlines():
        command, _, lines = line.partition(" < ")
        words, stdin = [*shlex.split(command), "--bootstrap-server"], lines.replace(";", "\n") + "\n"
        expected = outcome(*tools.run(CLASSES[words[0]], *words[1:], kafka.bootstrap, stdin=stdin))
        done = script(*words, barnabas.bootstrap, stdin=stdin)
        assert "Traceback" not in done.stderr, done.stderr
        if (actual := outcome(done.returncode, done.stdout, done.stderr, LISTED_DEFAULT)) != expected:
            differences.append(f"{line}\n  {actual}\n  {expected}")
    assert not differences, "\n".join(differences)


@pytest.mark.slow
def test_the_api_versions_of_one_broker_are_the_same(script, kafka):
    arguments = ("broker-api-versions", "--bootstrap-server", kafka.bootstrap)
    assert script(*arguments).stdout == re.sub(".*UNSUPPORTED,\n", "", real_script(*arguments).stdout)


@pytest.mark.slow
def test_api_versions_with_an_unreachable_advertised_address(script, tmp_path):
    with reserved_port() as port:
        overrides = {"advertised.listeners": f"PLAINTEXT://127.0.0.1:{port}"}
        with BarnabasBroker(tmp_path, overrides=overrides) as broker:
            for run in (real_script, script):
                done = run("broker-api-versions", "--bootstrap-server", broker.bootstrap)
                assert (done.returncode, "-> ERROR" in done.stdout) == (0, True), done


@pytest.mark.slow
def test_an_unreachable_broker_gives_the_same_exit_codes(script):
    expected = {
        "topics --list": 1,
        "cluster cluster-id": 1,
        "broker-api-versions": 1,
        f"{READ} --timeout-ms 1000": 0,
    }
    with reserved_port() as port, ThreadPoolExecutor(8) as pool:
        server = f"--bootstrap-server=127.0.0.1:{port}"
        runs = [
            {line: pool.submit(run, *line.split(), server) for line in expected}
            for run in (real_script, script)
        ]
        for futures in runs:
            assert {line: future.result().returncode for line, future in futures.items()} == expected


@pytest.mark.slow
def test_both_wait_for_a_broker_that_starts_late(script, tmp_path):
    broker = BarnabasBroker(tmp_path)
    with ThreadPoolExecutor() as pool:
        create = ("topics", "--bootstrap-server", broker.bootstrap, "--create", "--topic")
        futures = [pool.submit(script, *create, "a"), pool.submit(real_script, *create, "b")]
        time.sleep(6)
        with broker:
            assert [future.result().stdout for future in futures] == [
                "Created topic a.\n",
                "Created topic b.\n",
            ]
