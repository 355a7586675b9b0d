"""Everyone who shares a run of background work is called back."""

import pytest

from barnabas.timing.shared_work import SharedWork
from barnabas.timing.steps import wait_for


def test_a_callback_that_raises_leaves_no_later_caller_waiting():
    shared, resumes, called = SharedWork(lambda *_: None), [], []

    def work():
        yield from wait_for(resumes.append)

    def broken(_):
        raise RuntimeError("injected")

    for then in (lambda _: called.append(1), broken, lambda _: called.append(2), lambda _: called.append(3)):
        shared.run("key", work, then)
    (resume,) = resumes
    with pytest.raises(RuntimeError, match="injected"):
        resume(None)
    assert called == [1, 2, 3]
