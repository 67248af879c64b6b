"""A stopping member waits for its disk in a thread, so the loop still responds if the disk hangs."""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.member.member_seams import UnsyncedFiles
from tests.member.whole_members import configured, put, serving


class Watched(UnsyncedFiles):
    """Notes the threads that write or remove something, once it is asked to."""

    def __init__(self) -> None:
        self.is_watched = False
        self.threads: set[int] = set()

    def pwrite(self, fd: int, data: bytes, offset: int) -> None:
        self._note()
        super().pwrite(fd, data, offset)

    def unlink(self, path: str) -> None:
        self._note()
        super().unlink(path)

    def _note(self) -> None:
        if self.is_watched:
            self.threads.add(threading.get_ident())


def test_nothing_is_written_on_the_loop_while_a_member_stops(tmp_path: Path) -> None:
    files = Watched()

    async def work() -> None:
        with ThreadPoolExecutor(2) as executor:
            async with serving(configured(tmp_path), files, executor) as member:
                await put(member, b"key", b"value")
                files.is_watched = True

    asyncio.run(work())
    assert files.threads
    assert threading.get_ident() not in files.threads
