"""A stream thread (KIP-1071). Each topic is a stateful subtopology of its own, so a task is a partition.

It adds an invariant: no two threads of a process have the same task, whether active or standby.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from barnabas.protocol import messages as m
from harness.streams import subtopology, task_ids, task_set, topology
from tests.simulation.consumer_member import ConsumerMember
from tests.simulation.simulated_group import (
    GROUP,
    REBALANCE_MS,
    Life,
    RuleBrokenError,
    SimulatedGroup,
    TopicPartition,
)


class StreamsMember(ConsumerMember):
    def __init__(self, world: SimulatedGroup, name: str, instance_id: str | None) -> None:
        super().__init__(world, name, instance_id, None)
        self.process_id = instance_id or f"process-{world.random.randrange(3)}"
        self.standby: set[TopicPartition] = set()
        self._next_standby: set[TopicPartition] = set()

    @property
    def is_settled(self) -> bool:
        """Also whether each of its active tasks has as many standbys as the processes allow."""
        threads = self._threads()
        wanted = self.world.host.config.streams.num_standby_replicas
        wanted = min(wanted, len({one.process_id for one in threads}) - 1)
        return super().is_settled and all(
            sum(task in one.standby for one in threads) == wanted for task in self.owned
        )

    def _threads(self) -> list[StreamsMember]:
        return [one for one in self.world.members if isinstance(one, StreamsMember)]

    def lose(self, partitions: Iterable[TopicPartition] | None = None) -> None:
        if partitions is None:
            self.standby = set()
        super().lose(partitions)

    def _assigned(self, answer: Any) -> set[TopicPartition] | None:
        if answer.active_tasks is None:
            return None
        self._next_standby = task_set(answer.standby_tasks)
        return task_set(answer.active_tasks)

    def _take(self, mine: set[TopicPartition]) -> Life:
        before, self.standby = self.standby, self._next_standby
        for other in self._threads():
            both = (mine | self.standby) & (other.owned | other.standby)
            is_live = not (self.is_lapsed(self.world.now_ms) or other.is_lapsed(self.world.now_ms))
            if both and is_live and other is not self and other.process_id == self.process_id:
                raise RuleBrokenError(f"{self.name} and {other.name} of one process both have {both}")
        yield from super()._take(mine)
        self._tells_owned |= before != self.standby

    def _request(self, epoch: int) -> Any:
        request = m.StreamsGroupHeartbeatRequest(
            group_id=GROUP, member_id=self.member_id, member_epoch=epoch, instance_id=self.instance_id
        )
        if epoch == 0:
            request.rebalance_timeout_ms, request.process_id = REBALANCE_MS, self.process_id
            # A topic is its own changelog, as for a table, so that it can grow.
            parts = (subtopology(name, [name], changelogs=[name]) for name in sorted(self.world.topics))
            request.topology = topology(*parts)
        if epoch == 0 or (epoch > 0 and (self._tells_all or self._tells_owned)):
            request.active_tasks = task_ids(self.owned if epoch else ())
            request.standby_tasks, request.warmup_tasks = task_ids(self.standby if epoch else ()), []
        return request
