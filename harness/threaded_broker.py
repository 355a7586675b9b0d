"""Run Barnabas on a thread, for tests that inspect the broker or replace its disk."""

import threading
from pathlib import Path
from typing import Any

from barnabas.config.settings import load_settings
from barnabas.protocol import messages
from barnabas.server.broker import Broker
from harness.wire import Wire


class ThreadedBroker:
    """Starts `Broker(**parts)` on a thread. `clean` is whether shutdown was clean; None while it runs."""

    def __init__(
        self, log_dirs: Path | str, *overrides: str, is_temporary: bool = False, **parts: Any
    ) -> None:
        defaults = [f"log.dirs={log_dirs}", "listeners=PLAINTEXT://127.0.0.1:0"]
        settings = load_settings(overrides=[*defaults, *overrides], is_temporary=is_temporary)
        self.broker = Broker(settings, **parts)
        self.broker.start()
        self.port = self.broker.addresses[0].port
        self.clean: bool | None = None
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self) -> None:
        self.clean = self.broker.run()

    def __enter__(self) -> ThreadedBroker:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self) -> bool | None:
        self.broker.stop()
        return self.wait()

    def wait(self) -> bool | None:
        self._thread.join(20)
        assert not self._thread.is_alive(), "the broker did not stop"
        return self.clean

    def ask(self, request: messages.Message, version: int) -> messages.Message:
        """Send one request on a new connection."""
        with Wire(self.port) as wire:
            return wire.ask(request, version)

    def create(self, name: str) -> None:
        with Wire(self.port) as wire:
            wire.make_topic(name, 2)

    def topic_ids(self) -> dict[str, bytes]:
        response = self.ask(messages.MetadataRequest(topics=None), 12)
        return {topic.name: bytes(topic.topic_id) for topic in response.topics}
