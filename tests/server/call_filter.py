"""Runs a command under a filter of system calls: `call_filter.py FILTER COMMAND...`.

A group such as `@system-service` kills the command at any other call, as systemd does. The name of one call
makes that call fail with EPERM.
"""

from __future__ import annotations

import ctypes
import errno
import os
import subprocess
import sys

ALLOW, KILL, DENY = 0x7FFF_0000, 0x8000_0000, 0x5_0000 | errno.EPERM


def under(name: str) -> list[str]:
    """Return what precedes the command."""
    return [sys.executable, __file__, name]


def calls_of(name: str) -> set[str]:
    if not name.startswith("@"):
        return {name}
    listed = subprocess.check_output(["systemd-analyze", "syscall-filter", name], text=True)
    entries = [line.strip() for line in listed.splitlines()[1:] if "#" not in line]
    return {call for entry in entries for call in calls_of(entry)}


def load(name: str) -> None:
    named, others = (ALLOW, KILL) if name.startswith("@") else (DENY, ALLOW)
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    context = ctypes.c_void_p(library.seccomp_init(ctypes.c_uint(others)))
    for call in calls_of(name):
        number = library.seccomp_syscall_resolve_name(call.encode())
        if number >= 0:  # the others belong to other architectures
            assert library.seccomp_rule_add(context, ctypes.c_uint(named), number, 0) == 0
    assert library.seccomp_load(context) == 0


if __name__ == "__main__":
    load(sys.argv[1])
    os.execvp(sys.argv[2], sys.argv[2:])
