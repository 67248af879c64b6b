"""A start waits for a stopping process, which releases the database first and the log a moment later."""

import asyncio

import pytest

from pyetcd.server.taking_over import once_free
from pyetcd.store.storage.bolt import DatabaseLocked
from pyetcd.store.storage.wal import WalLocked


async def opened_after(failures: list[Exception], monkeypatch: pytest.MonkeyPatch) -> bool:
    """Run `once_free` on a clock that advances by one second for each failed attempt."""
    monkeypatch.setattr(asyncio.get_running_loop(), "time", lambda: -float(len(failures)))
    monkeypatch.setattr("pyetcd.server.taking_over.POLL_SECONDS", 0)

    def attempt() -> bool:
        if failures:
            raise failures.pop(0)
        return True

    return await once_free(attempt, "data")


def test_a_long_wait_for_the_database_leaves_time_for_the_log(monkeypatch: pytest.MonkeyPatch) -> None:
    assert asyncio.run(opened_after([DatabaseLocked("db")] * 5 + [WalLocked("wal")] * 2, monkeypatch))


def test_a_log_that_stays_locked_ends_the_start(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(WalLocked):
        asyncio.run(opened_after([WalLocked("wal")] * 5, monkeypatch))
