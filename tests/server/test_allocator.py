"""A member's threads share one arena of glibc, unless its operator asks for more."""

import platform
import re
from contextlib import closing
from pathlib import Path

import pytest

from tests.interop.servers import InstalledEtcd
from tests.support.missing import missing

ARENA_BYTES = 64 << 20


def further_arenas(pid):
    """Count the arenas beside the heap. Each is an aligned range whose unused end is inaccessible."""
    maps = Path(f"/proc/{pid}/maps").read_text()
    pairs = re.findall(r"(?m)^(\w+)-\w+ rw-p .*\n\w+-(\w+) ---p", maps)
    ranges = [(int(start, 16), int(end, 16)) for start, end in pairs]
    return sum(start % ARENA_BYTES == 0 and end - start == ARENA_BYTES for start, end in ranges)


@pytest.mark.parametrize(
    "variables", [{}, {"MALLOC_ARENA_MAX": "8"}, {"GLIBC_TUNABLES": "glibc.malloc.arena_max=8"}]
)
def test_threads_get_arenas_only_on_request(variables, tmp_path, monkeypatch):
    if platform.libc_ver()[0] != "glibc":
        missing("glibc", "only glibc has these arenas")
    for name in ("MALLOC_ARENA_MAX", "GLIBC_TUNABLES"):
        monkeypatch.delenv(name, raising=False)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    with closing(InstalledEtcd(tmp_path)) as member:
        member.put(b"key", b"value")
        assert bool(further_arenas(member.process.pid)) == bool(variables)
