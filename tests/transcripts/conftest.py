"""The flag that regenerates the transcripts."""

import pytest

REWRITE = "--rewrite-transcripts"


@pytest.fixture
def rewrite(request: pytest.FixtureRequest) -> bool:
    return bool(request.config.getoption(REWRITE))
