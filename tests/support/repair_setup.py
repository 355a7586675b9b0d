"""Runs the repair of t-0 on a `LogManagerHarness`."""

from barnabas.storage.repair.log_repair import LogRepair
from barnabas.storage.repair.replacement import FileSource, segments_in

PATH = "/a/t-0"


def content(machine):
    files = map(machine.disk.open_readonly, segments_in(machine.disk, PATH))
    return b"".join(file.read_at(0, file.size()) for file in files)


def repair(machine, manager, *copies):
    """Scrub, and give the repair one attempt with these machines as the other replicas."""
    calls = []
    repairs = LogRepair(manager, machine.clock, lambda delay_ms, call: delay_ms or calls.append(call))
    sources = {
        n: one if callable(one) else FileSource(one.disk, segments_in(one.disk, PATH))
        for n, one in enumerate(copies)
    }
    repairs.replicas.peers = lambda _: sources
    manager.scrub.begin()
    manager.scrub.step(1 << 30)
    repairs.start()
    while calls:
        calls.pop(0)()
    return manager.registry.damaged.reasons()
