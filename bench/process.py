"""Reads a process's CPU time and anonymous memory from /proc.

CPU time is the user and system time of all threads, which is what an operator pays for. Memory is RssAnon.
Pages of a mapped database file are not counted, because the kernel can reclaim them at any time.
"""

from __future__ import annotations

import os
from pathlib import Path

_TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")


def cpu_seconds(pid: int) -> float:
    """User and system time used so far, in steps of a clock tick (10 ms)."""
    return parse_cpu_ticks(Path(f"/proc/{pid}/stat").read_text()) / _TICKS_PER_SECOND


def anonymous_bytes(pid: int) -> int:
    """Resident memory that is not backed by a file."""
    return parse_anonymous_bytes(Path(f"/proc/{pid}/status").read_text())


def parse_cpu_ticks(stat: str) -> int:
    """utime + stime of a /proc/PID/stat line. The name in it may hold blanks and parentheses itself."""
    fields = stat[stat.rindex(")") + 2 :].split()
    return int(fields[11]) + int(fields[12])


def parse_anonymous_bytes(status: str) -> int:
    """RssAnon of a /proc/PID/status text, in bytes. ValueError when there is none."""
    for line in status.splitlines():
        if line.startswith("RssAnon:"):
            return int(line.split()[1]) * 1024
    raise ValueError("no RssAnon in the status: a kernel thread, or a kernel before 4.5")
