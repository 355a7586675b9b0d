"""The simulation with frequent compactions. In the usual one, hardly any ends before the last crash."""

from tests.power_loss.run import PowerLossRun


class CompactingRun(PowerLossRun):
    interrupts_swaps = True
    fixed_settings = (
        "log.cleaner.enable=true",
        "log.cleaner.backoff.ms=300",
        "log.flush.offset.checkpoint.interval.ms=300",
    )
    keyed_configs = (("segment.ms", "300"), ("min.cleanable.dirty.ratio", "0.01"))

    def any_partition(self, *, compacted=True):
        keyed = [topic for topic in self.topics if topic.state == "there" and topic.is_compacted]
        if compacted and keyed and self.random.randrange(4):
            return keyed[0].histories[0]
        return super().any_partition(compacted=compacted)

    def _step(self):
        super()._step()
        if not self.random.randrange(10):  # a compaction takes more turns than a broker usually lives
            self.machine.clock.advance_ms(400)
            preempt, self.machine.preempt = self.machine.preempt, None
            for _ in range(self.random.randrange(60)):
                self.machine.step_threads()
                self.broker.loop.run_turn()
            self.machine.preempt = preempt
