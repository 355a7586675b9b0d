"""The command line: argument parsing, signals and output."""
