"""The error message for a listener that cannot be bound."""

import errno

from barnabas.net.listener import ListenError


def test_a_listen_errors_message_omits_the_errno_number() -> None:
    error = ListenError(errno.EADDRINUSE, "listener A cannot bind [::1]:9092: Address already in use")
    assert str(error) == "listener A cannot bind [::1]:9092: Address already in use"
    assert error.errno == errno.EADDRINUSE
    assert str(ListenError("no words")) == "no words"
