"""Runs the command line on a system that lacks or refuses something: restricted.py KIND VALUE ARGUMENTS."""

import ctypes
import errno
import fcntl
import os
import resource
import select
import socket
import sys
import threading

OPTIONAL = {
    select: "epoll",
    os: "eventfd memfd_create sendfile preadv pwritev fdatasync",
    ctypes: "CDLL",
}
ALLOCATING = "pread preadv pwrite pwritev ftruncate mkdir rmdir replace unlink utime"


def failure(name):
    return OSError(getattr(errno, name), os.strerror(getattr(errno, name)))


def limit(value):
    resource.setrlimit(resource.RLIMIT_NOFILE, tuple(map(int, value.split(":"))))


def missing(names):
    for name in names.split():
        vars(os).pop(name, None)


def refused(error_name):
    def refuse(*_, **__):
        raise failure(error_name)

    for module, names in OPTIONAL.items():
        for name in vars(module).keys() & names.split():
            setattr(module, name, refuse)
    fcntl.lockf = refuse
    vars(fcntl).pop("F_OFD_SETLK", None)
    sys.modules.pop("selectors", None)  # it has already chosen epoll


def shortage(error_name):
    """After the first `listen`, make calls that open or allocate something fail at their first attempt."""
    failed = set()

    def fail_first(*call, again=True):
        key = (threading.get_ident(), *call)
        if key not in failed:
            failed.add(key)
            raise failure(error_name)
        if again:
            failed.remove(key)

    def wrap(owner, name, *, again=True):
        real = getattr(owner, name)

        def call(*arguments, **options):
            # One retried step may make several calls, and would never get through if each kept failing.
            first = arguments[0] if arguments and name != "posix_spawn" else None
            fail_first(name, first, again=again and first != os.devnull)
            return real(*arguments, **options)

        setattr(owner, name, call)

    def audit(event, arguments):
        if event == "open" and arguments[1] is not None:  # imports and the message catalogue
            fail_first(event, arguments[0], again=False)

    def start_thread(thread, real=threading.Thread.start):
        if thread.name not in failed:
            failed.add(thread.name)
            raise RuntimeError("can't start new thread")
        real(thread)

    def listen(listener, backlog, real=socket.socket.listen):
        real(listener, backlog)
        del socket.socket.listen
        for name in ("open", "listdir", *(ALLOCATING.split() if error_name == "ENOMEM" else ())):
            if hasattr(os, name):
                wrap(os, name, again=name not in ("mkdir", "preadv", "replace", "unlink"))
        if error_name != "ENOMEM":  # each costs seconds of backoff
            wrap(os, "pipe" if error_name == "EMFILE" else "posix_spawn", again=False)
            wrap(socket.socket, "accept", again=False)
        threading.Thread.start = start_thread
        sys.addaudithook(audit)

    socket.socket.listen = listen


if __name__ == "__main__":
    globals()[sys.argv[1]](sys.argv[2])
    from barnabas.cli.main import main

    main(sys.argv[3:])
