"""Receipts name the entries that wrote a lock's key. The simulator's schedule
`lock_that_was_given_up_before_a_snapshot` uses them in a cluster."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pyetcd.api.lock_queue import created_at, first_in
from pyetcd.member.receipts import RECEIPTS_MAX, Receipts
from pyetcd.mvcc.answer import Answer
from pyetcd.mvcc.txn_answer import SUCCEEDED
from pyetcd.proto.rpc_pb2 import PutRequest, RequestOp, TxnRequest
from pyetcd.storage.files import OsFiles

PUT = RequestOp(request_put=PutRequest(key=b"lock/7", lease=7))
TAKE = TxnRequest(
    compare=[created_at(b"lock/7", 0)], success=[PUT, RequestOp(request_range=first_in(b"lock/"))]
)


def revision_of(receipts: Receipts, data: bytes) -> int | None:
    answer = receipts.answer_to(data)
    return None if answer is None else answer.revision


def test_only_an_entry_that_wrote_a_place_has_a_receipt() -> None:
    receipts = Receipts()
    receipts.applied(TAKE, b"took", Answer(5, [SUCCEEDED]))
    receipts.applied(TAKE, b"found", Answer(5, [b"\x1a\x00"]))
    receipts.applied(TxnRequest(success=[PUT]), b"other", Answer(6, [SUCCEEDED]))
    assert [revision_of(receipts, data) for data in (b"took", b"found", b"other")] == [5, None, None]


def test_the_newest_receipts_reach_another_member() -> None:
    leader, follower = Receipts(), Receipts()
    for revision in range(RECEIPTS_MAX + 1):
        leader.applied(TAKE, b"%d" % revision, Answer(revision, [SUCCEEDED]))
    follower.merge(leader.encode()[:-1])
    assert not follower.encode()
    follower.merge(leader.encode())
    found = [revision_of(follower, b"%d" % revision) for revision in (0, 1, RECEIPTS_MAX)]
    assert found == [None, 1, RECEIPTS_MAX]


@pytest.mark.parametrize("before", [None, b"", b"cut short"])
def test_a_missing_or_damaged_file_is_replaced(tmp_path: Path, before: bytes | None) -> None:
    path = tmp_path / "receipts"
    if before is not None:
        path.write_bytes(before)

    async def keep_until(receipts: Receipts, expected: bytes) -> None:
        with ThreadPoolExecutor(1) as executor:
            keeping = asyncio.create_task(receipts.keep_for_ever(OsFiles(), str(path), executor))
            async with asyncio.timeout(10):
                while not (path.exists() and path.read_bytes() == receipts.encode() == expected):
                    await asyncio.sleep(0.01)
            keeping.cancel()

    first, second = Receipts(), Receipts()
    first.applied(TAKE, b"took", Answer(5, [SUCCEEDED]))
    asyncio.run(keep_until(first, first.encode()))
    asyncio.run(keep_until(second, first.encode()))
    assert revision_of(second, b"took") == 5
