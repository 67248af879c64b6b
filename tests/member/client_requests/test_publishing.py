"""The writes that a member makes by itself: its publication, which it repeats, and the alarm NOSPACE."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from pyetcd.member.client_requests.writes import PUBLISH_RETRY_SECONDS
from pyetcd.proto import errors
from tests.member.member_seams import UnsyncedFiles
from tests.member.virtual_time import run
from tests.member.whole_members import configured, serving, voting
from tests.support.log_lines import warnings

FAILED = "failed to publish local member to cluster through raft"


@pytest.mark.parametrize(("waited_seconds", "at_once"), [(0.01, False), (0.5, True)])
def test_publishing_backs_off_only_after_a_quick_failure(
    tmp_path: Path, waited_seconds: float, at_once: bool, capfd: pytest.CaptureFixture[str]
) -> None:
    async def work() -> None:
        async with voting(tmp_path) as voters:
            member = voters.others(await voters.led())[0]
            voters.network.part([member], voters.others(member))
            publishing = asyncio.create_task(member.writes.publish())
            await asyncio.sleep(waited_seconds)
            member._waiters.fail_all(errors.TIMEOUT())  # as the adoption of a snapshot does
            await asyncio.sleep(0.01)
            assert member.pending_proposals == at_once
            await asyncio.sleep(PUBLISH_RETRY_SECONDS)
            assert member.pending_proposals == 1
            assert warnings(capfd, FAILED) == [], "its time has not run out"
            voters.network.heal()
            await publishing

    run(work())


def test_a_publication_that_times_out_is_logged(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    async def work() -> None:
        async with voting(tmp_path) as voters:
            member = voters.others(await voters.led())[0]
            voters.network.part([member], voters.others(member))
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(member.writes.publish(), member.config.request_timeout_seconds + 1)

    run(work())
    [line] = warnings(capfd, FAILED)
    assert set(line) == {"local-member-id", "local-member-attributes", "publish-timeout", "error"}


def test_the_alarm_is_logged_with_the_quota(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    async def work() -> None:
        async with serving(configured(tmp_path), UnsyncedFiles()) as member:
            member.writes.raise_no_space()

    run(work())
    assert warnings(capfd, "message exceeded backend quota; raising alarm") == [
        {"quota-size-bytes": 2 << 30, "quota-size": "2.1 GB", "error": "etcdserver: no space"}
    ]
