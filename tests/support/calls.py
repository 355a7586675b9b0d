"""Records calls, for tests that count work instead of timing it."""


def calls_of(monkeypatch, owner, name):
    """Return a list that receives the positional arguments of each call of a function or method."""
    function, calls = getattr(owner, name), []

    def record(*arguments, **keywords):
        calls.append(arguments)
        return function(*arguments, **keywords)

    monkeypatch.setattr(owner, name, record)
    return calls
