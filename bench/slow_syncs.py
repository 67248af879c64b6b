"""`python -m bench.slow_syncs SECONDS COMMAND...`: runs a command whose syncs each take that much longer.

A seccomp filter hands `fsync` and `fdatasync` to a child process, which lets them continue after the delay
(seccomp_unotify(2), Linux 5.19). The command keeps this process's ID. `strace` can inject a delay too, but it
stops a thread at every system call until that thread's first sync, and network threads never sync.
"""

from __future__ import annotations

import ctypes
import os
import platform
import struct
import sys
import time
from collections import deque
from contextlib import suppress
from fcntl import ioctl
from select import select
from signal import SIGKILL

MEMORY = "/dev/shm"  # where a sync takes no time of its own
SYSTEM_CALLS = {"x86_64": (317, 74, 75), "aarch64": (277, 82, 83)}  # seccomp, fsync, fdatasync
# From linux/prctl.h, linux/filter.h and linux/seccomp.h
SET_PDEATHSIG, SET_NO_NEW_PRIVS = 1, 38
LOAD_WORD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
SET_MODE_FILTER, NEW_LISTENER, WAIT_KILLABLE_RECV = 1, 1 << 3, 1 << 5
ALLOW, USER_NOTIF = 0x7FFF0000, 0x7FC00000
NOTIF_RECV, NOTIF_SEND, NOTIF_BYTES, CONTINUE = 0xC0502100, 0xC0182101, 80, 1

_libc = ctypes.CDLL(None, use_errno=True)


def launcher(seconds: float) -> list[str]:
    """Return the words to put before a command."""
    return [sys.executable, "-m", "bench.slow_syncs", str(seconds)]


def intercept_syncs() -> int:
    """Install the filter, and return the descriptor that announces each sync."""
    seccomp, fsync, fdatasync = SYSTEM_CALLS[platform.machine()]
    instructions = [  # the operation, how many to skip if true and if false, and the operand
        (LOAD_WORD, 0, 0, 0),  # the number of the system call
        (JUMP_IF_EQUAL, 2, 0, fsync),
        (JUMP_IF_EQUAL, 1, 0, fdatasync),
        (RETURN, 0, 0, ALLOW),
        (RETURN, 0, 0, USER_NOTIF),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *one) for one in instructions))
    program = struct.pack("HP", len(instructions), ctypes.addressof(code))
    _libc.prctl(SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    listener: int = _libc.syscall(seccomp, SET_MODE_FILTER, NEW_LISTENER | WAIT_KILLABLE_RECV, program)
    if listener < 0:
        raise SystemExit(f"Delaying syncs needs seccomp of Linux 5.19: {os.strerror(ctypes.get_errno())}")
    return listener


def _delay_syncs(listener: int, seconds: float) -> None:
    waiting: deque[tuple[float, int]] = deque()  # when each sync may continue, and its ID
    while True:
        timeout = max(waiting[0][0] - time.monotonic(), 0) if waiting else None
        readable, _, _ = select([listener], [], [], timeout)
        with suppress(FileNotFoundError):  # a signal has interrupted that sync
            if readable:
                (sync,) = struct.unpack_from("Q", ioctl(listener, NOTIF_RECV, bytes(NOTIF_BYTES)))
                waiting.append((time.monotonic() + seconds, sync))
            else:
                _, sync = waiting.popleft()
                ioctl(listener, NOTIF_SEND, struct.pack("QqiI", sync, 0, 0, CONTINUE))


def main(seconds: float, command: list[str]) -> None:
    listener = intercept_syncs()
    parent = os.getpid()
    if os.fork() == 0:
        _libc.prctl(SET_PDEATHSIG, SIGKILL, 0, 0, 0)
        if os.getppid() == parent:  # else it has ended too early for that signal
            _delay_syncs(listener, seconds)
    else:
        os.execvp(command[0], command)


if __name__ == "__main__":
    main(float(sys.argv[1]), sys.argv[2:])
