"""`ProducerState.batches`, a deque kept for compatibility."""

from collections import deque

from barnabas.storage.producer_state.entry import BatchMetadata, ProducerState


def test_changing_the_backward_compatible_batches_deque_updates_the_producer_state():
    state = ProducerState(7)
    sent = [BatchMetadata(number, 100 + number, 0, 0) for number in range(7)]
    for batch in sent:
        state.batches.append(batch)
    assert state.batches == deque(sent[2:])
    assert (state.batches.maxlen, state.last_offset) == (5, 106)
    assert state.batches.pop() == sent[6]
    state.batches.copy().clear()
    assert state.last_sequence == 5
    state.batches = deque(sent[:1])
    assert state.snapshot().last_offset == 100
    state.batches.clear()
    assert state.last_offset == -1
