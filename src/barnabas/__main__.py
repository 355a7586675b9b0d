"""`python -m barnabas` is the `barnabas` command."""

from barnabas.cli.main import command

if __name__ == "__main__":
    command()
