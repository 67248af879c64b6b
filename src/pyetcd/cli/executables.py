"""The entry points of `etcd`, `etcdctl` and `etcdutl`.

Before they import a program, they make the process behave like the Go program that callers expect:

* `PYTHONPATH` is ignored, because it is meant for other programs.
* Arguments, file names and output are UTF-8 in any locale.
* Signals that a Go program ignores are ignored. Log rotation and watchdogs send them.
* SIGTERM and SIGINT end the process at once until it has something to shut down. Process 1 of a container
  needs a handler for this, because default signal actions do not apply to it.
* Closed standard streams are reopened on /dev/null. Otherwise the next file would get their descriptor.
* `pidof etcd`, `pgrep -f ^etcd` and `ps -C etcd` find the process and show its arguments.

The tarball's launcher (`packaging/launcher/launcher.c`) covers the environment, the streams and the name
before Python starts, and holds signals back until their actions are set here.
"""

from __future__ import annotations

import gc
import os
import signal
import sys
from collections.abc import Callable

UNNOTICED = (
    signal.SIGUSR1,
    signal.SIGUSR2,
    signal.SIGALRM,
    signal.SIGVTALRM,
    signal.SIGXCPU,
    signal.SIGIO,
    *([signal.SIGPWR, *range(signal.SIGRTMIN, signal.SIGRTMAX + 1)] if sys.platform == "linux" else []),
)
"""Signals that end a process by default, but not a Go program."""

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(__file__)))


def etcd() -> int:
    prepare("etcd")
    from pyetcd.base.runtime.allocator import share_one_arena
    from pyetcd.base.runtime.collector import COLLECTED_AFTER

    share_one_arena()
    gc.set_threshold(COLLECTED_AFTER)
    from pyetcd.cli.etcd import main

    return main()


def etcdctl() -> int:
    prepare("etcdctl")
    from pyetcd.base.runtime.collector import COLLECTED_AFTER

    gc.set_threshold(COLLECTED_AFTER)
    from pyetcd.cli.etcdctl import main

    return main()


def etcdutl() -> int:
    prepare("etcdutl")
    from pyetcd.cli.etcdutl import main

    return main()


def launched(program: Callable[[], int]) -> None:
    """Run `program` inside the launcher's process, which passes its whole command line after `-c`."""
    sys.argv = sys.orig_argv = sys.argv[1:]
    sys.exit(program())


def prepare(name: str) -> None:
    if "launcher" not in sys._xoptions:
        stand_in_for_launcher(name)
    for number in UNNOTICED:
        # etcdctl starts the user's programs, which would inherit SIG_IGN but not a handler.
        signal.signal(number, (lambda *_: None) if name == "etcdctl" else signal.SIG_IGN)
        signal.siginterrupt(number, False)
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # if our parent ignores it, every child seems to succeed
    if os.getpid() == 1:
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda *_: os._exit(2))  # as Go's runtime does
    elif signal.SIGINT in signal.sigpending() and signal.getsignal(signal.SIGINT) != signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.SIG_DFL)  # end without a traceback
    signal.pthread_sigmask(signal.SIG_SETMASK, ())


def stand_in_for_launcher(name: str) -> None:
    if sys.getfilesystemencoding() != "utf-8":
        begin_again_in_utf8()
    if not sys.flags.isolated:
        scripts = os.path.dirname(os.path.realpath(sys.argv[0]))
        foreign = {*os.environ.get("PYTHONPATH", "").split(os.pathsep), scripts} - {ROOT}
        sys.path[:] = [entry for entry in sys.path if entry not in foreign]
    open_streams()
    try:
        rename(name)
    except OSError:
        pass  # a kernel that does not let a process write there


def begin_again_in_utf8() -> None:
    """Restart the interpreter in UTF-8 mode. It chooses the encoding of arguments only at start-up."""
    try:
        with open("/proc/self/cmdline", "rb") as given:
            interpreter, *arguments = given.read().split(b"\0")[:-1]
    except OSError:
        return
    os.execv(sys.executable, [interpreter, b"-X", b"utf8", *arguments])


def open_streams() -> None:
    for number, name, mode in ((0, "stdin", "r"), (1, "stdout", "w"), (2, "stderr", "w")):
        if getattr(sys, name) is None:
            while (fd := os.open(os.devnull, os.O_RDWR)) < number:
                pass
            if fd > number:
                os.dup2(fd, number)
                os.close(fd)
            setattr(sys, name, os.fdopen(number, mode, closefd=False))


def rename(name: str) -> None:
    """Make the kernel show `name` and the arguments, without the interpreter and the script's path.

    This overwrites the command line in the process's memory, so the new one must not be longer.
    """
    with open("/proc/self/stat", "rb") as stat:
        fields = stat.read().rpartition(b")")[2].split()
    begin, end = map(int, fields[45:47] or (0, 0))  # qemu-user shows fewer fields
    shown = b"\0".join([name.encode(), *map(os.fsencode, sys.argv[1:])]) + b"\0"
    if begin > 0 and len(shown) <= end - begin:
        with open("/proc/self/mem", "r+b", buffering=0) as memory:
            memory.seek(begin)
            memory.write(shown.ljust(end - begin, b"\0"))
    with open("/proc/self/comm", "wb", buffering=0) as comm:
        comm.write(name.encode())
