"""`python -m barnabas` is the `barnabas` command."""

from barnabas.cli.main import command, main

__all__ = ["main"]

if __name__ == "__main__":
    command()
