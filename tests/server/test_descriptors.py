"""Clients get descriptors as in etcd, and some always remain for peers."""

from __future__ import annotations

import asyncio
import errno
import os

import pytest

from pyetcd.server.descriptor_watch import INTERVAL_SECONDS, watch_descriptors
from pyetcd.server.descriptors import RESERVED, TooFewDescriptors, connections
from pyetcd.store.storage.files import OsFiles
from tests.member.member_seams import InPlace
from tests.member.virtual_time import run
from tests.support.log_lines import lines


def test_many_idle_clients_fit_into_a_usual_limit() -> None:
    allowed = connections(1024)
    assert allowed.clients > 800
    assert allowed.peers > 60, "seven members with eight connections each"
    assert allowed.clients + allowed.peers < 1024 - 50, "the log and the database have files of their own"


def test_a_limit_that_leaves_none_for_clients_is_refused() -> None:
    assert connections(RESERVED + 1).clients == 1
    with pytest.raises(TooFewDescriptors):
        connections(RESERVED)


def test_the_log_warns_while_four_fifths_are_used(capfd: pytest.CaptureFixture[str]) -> None:
    counts = [799, 800, 1000, 999, 10]

    class Listing(OsFiles):
        def listdir(self, path: str) -> list[str]:
            if (used := counts.pop(0)) == 1000:
                raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))
            return ["descriptor"] * (used + 1)

    async def work() -> None:
        watching = asyncio.create_task(watch_descriptors(Listing(), InPlace(), 1000))
        await asyncio.sleep(4.5 * INTERVAL_SECONDS)
        watching.cancel()

    run(work())
    assert not counts
    assert lines(capfd) == [
        ("warn", "80% of file descriptors are used", {"used": 800, "limit": 1000}),
        ("warn", "failed to get file descriptor usage", {"error": "[Errno 24] Too many open files"}),
        ("warn", "80% of file descriptors are used", {"used": 999, "limit": 1000}),
    ]
