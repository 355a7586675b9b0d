"""Explores services of this collection in full, with the options of `python -m tests.bugs.databases`."""

from tests.bugs.databases.__main__ import main
from tests.bugs.outcomes import services

if __name__ == "__main__":
    main(services)
