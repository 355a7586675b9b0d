"""The entry point: a fast path for `serve`, and click for every other command.

Importing click takes longer than starting the broker, so `serve_options` parses a plain `serve` command line.
Anything that it does not understand (`--help`, a mistyped option) goes to click, which has the same options
and prints its usual messages. argparse was rejected for `serve`: it has half of click's cost, and that
command's help would look different from the others.
"""

import atexit
import errno
import gc
import sys
from collections.abc import Sequence
from typing import NoReturn

from barnabas.cli.exit_codes import EXIT_INTERRUPTED


def command() -> NoReturn:
    """Run `main` as the whole program, and skip the last garbage collection: a sixth of a short command.

    A program that calls `main` itself needs that collection, which flushes the files that it left open.
    """
    atexit.register(gc.freeze)
    main()


def main(arguments: Sequence[str] | None = None) -> NoReturn:
    """Run the command line and exit: 0 success, 1 failure, 2 usage error, 130 interrupted.

    Args:
        arguments: without the program name; None uses sys.argv.
    """
    try:
        _run(list(sys.argv[1:] if arguments is None else arguments))
    except KeyboardInterrupt:  # during imports; later, the commands and click handle it
        sys.exit(EXIT_INTERRUPTED)
    except OSError as error:
        if error.errno not in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG):
            raise
        from barnabas.cli.root import exit_for_full_disk

        exit_for_full_disk(error)


def _run(given: list[str]) -> NoReturn:
    from barnabas.system.interpreter import write_utf8

    write_utf8()
    if given[:1] == ["serve"]:
        gc.disable()  # until the broker has started; see `serve`
        from barnabas.cli.serve_options import parse_serve_options

        options = parse_serve_options(given[1:])
        if options is not None:
            from barnabas.cli.serve import serve

            sys.exit(serve(options))
        gc.enable()
    from barnabas.cli.root import root

    root.main(args=given, prog_name="barnabas")
    raise AssertionError("click exits by itself")
