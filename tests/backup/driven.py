"""Runs one process for each client library, in which a test starts, drives and stops many clients.

A process for each client would need a dozen JVMs. The programs are driven_confluent.py, and
java/DrivenClients.java and go/driven.go in tests/interop. Each line that they read or print begins with a
client's name. They exit at the end of their input.

Commands
    start ROLE TOPIC [SETTING=VALUE ...]    the role is producer, consumer, share or assigned
    send PARTITION KEY                      does not wait; without a serializer, the value is the key
    begin, commit, abort
    stop                                    flushes or commits as the library does, and closes the client

An assigned consumer reads all partitions without joining its group, and commits to it. franz-go cannot commit
then, and starts at the beginning. sarama has only the roles producer and consumer.

Events
    ready                                   a producer takes commands
    acknowledged KEY OFFSET                 the offset is negative if the library does not know it
    refused KEY ERROR
    committed, aborted                      a commit that fails is followed by an abort
    read KEY VALUE
    undecodable KEY ERROR
    error ERROR                             the application sees an error, and the client goes on
    failed ERROR                            the client cannot go on
    closed                                  a client's last event
"""

import subprocess
import sys
import threading
import time
from contextlib import suppress
from typing import NamedTuple

from harness import toolchain
from harness.jvm import SIMPLE_LOGGER, java

INTEROP = toolchain.TESTS / "interop"
LIBRARIES = ("java", "librdkafka", "franz-go", "sarama")


class Event(NamedTuple):
    """`at` is the monotonic time at which the test received the event."""

    at: float
    client: str
    kind: str
    rest: str


def command_of(library):
    if library == "java":
        program, *arguments = java("DrivenClients", classes=toolchain.compiled_java(INTEROP / "java"))
        logging = ["log.org.apache.kafka.clients.consumer.internals=info", "showDateTime=true"]
        logging.append("dateTimeFormat=HH:mm:ss.SSS")
        return [program, *(f"{SIMPLE_LOGGER}.{setting}" for setting in logging), *arguments]
    if library in ("franz-go", "sarama"):
        return [str(toolchain.built_go(INTEROP / "go")), library, "driven"]
    return [sys.executable, "-m", "tests.backup.driven_confluent"]


class Host:
    """A library's process. It puts its events in the queue `events`, and logs to LIBRARY.log in `folder`."""

    def __init__(self, library, folder, events):
        self.log_path = folder / f"{library}.log"
        self.started_at = time.monotonic()
        with self.log_path.open("ab") as log:
            self.process = subprocess.Popen(
                command_of(library),
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
                bufsize=1,
                cwd=toolchain.TESTS.parent,
            )
        self._reader = threading.Thread(target=self._read, args=[events], daemon=True)
        self._reader.start()

    def _read(self, events):
        for line in self.process.stdout:
            if line.endswith("\n"):
                client, kind, *rest = line.rstrip("\n").split(" ", 2)
                events.put(Event(time.monotonic(), client, kind, "".join(rest)))

    def command(self, *words):
        assert self.process.poll() is None, f"exit status {self.process.returncode}; see {self.log_path}"
        print(*words, file=self.process.stdin)

    def kill(self):
        """Kill the process, and return once all its events are in the queue."""
        self.process.kill()
        self.process.wait()
        self._reader.join()
        self.process.stdout.close()
        with suppress(BrokenPipeError):
            self.process.stdin.close()
