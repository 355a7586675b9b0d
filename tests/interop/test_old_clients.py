"""Widely installed old clients read zstd topics, although their Fetch version predates zstd."""

import os
import subprocess
import sys

import pytest

from harness import toolchain
from tests.interop.command_line import runner

pytestmark = pytest.mark.interop

KAFKA_PYTHON = """
import sys, six
sys.modules["kafka.vendor.six.moves"] = six.moves  # its own copy cannot be imported since Python 3.12
import kafka
consumer = kafka.KafkaConsumer(sys.argv[2], bootstrap_servers=sys.argv[1], auto_offset_reset="earliest")
print(kafka.__version__, *(next(consumer).value.decode() for _ in range(3)))
"""
AIOKAFKA = """
import asyncio, sys, aiokafka
async def main():
    options = {"bootstrap_servers": sys.argv[1], "auto_offset_reset": "earliest"}
    async with aiokafka.AIOKafkaConsumer(sys.argv[2], **options) as consumer:
        print(aiokafka.__version__, *[(await consumer.getone()).value.decode() for _ in range(3)])
asyncio.run(main())
"""


@pytest.mark.parametrize(
    ("name", "version", "dependency", "program"),
    [
        ("kafka-python", "2.0.2", "six==1.17.0", KAFKA_PYTHON),
        ("aiokafka", "0.11.0", "async-timeout==5.0.1", AIOKAFKA),
    ],
)
def test_old_python_clients_read_a_zstd_topic(name, version, dependency, program, bootstrap, make_topic):
    packages = toolchain.installed_python(f"{name}=={version}", dependency, wheels_for="3.11")
    topic = make_topic("old-zstd", 1, {"compression.type": "zstd"})
    runner(bootstrap)("produce", topic, stdin=b"tea\nmilk\nsugar\n")
    command = [sys.executable, "-c", program, bootstrap, topic]
    printed = subprocess.check_output(command, env=os.environ | {"PYTHONPATH": str(packages)}, timeout=30)
    assert printed.decode() == f"{version} tea milk sugar\n"
