"""Senders of proposals take turns by bytes, and the pipeline stays short."""

import asyncio
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyetcd._native import Meta
from pyetcd.base.containers.fair_queue import LIGHT_BYTES
from pyetcd.member.replication.proposal_queue import ENTRY_BYTES, ProposalQueue, cost_of
from pyetcd.member.replication.window import LOST_TICKS, WINDOW_BYTES, Window
from pyetcd.proto import errors
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import PutRequest
from pyetcd.raft import Config, ConfState, MemoryStorage, Node, Snapshot, SnapshotMetadata
from tests.member.member_seams import UnsyncedFiles
from tests.member.whole_members import configured, serving
from tests.support.member.rights import AllRights

LARGE = 100_000


def named(sender, number, size):
    return (b"%d/%d/" % (sender, number)).ljust(size)


def queue_of(backlogs):
    """`backlogs` has the count and the size of each sender's proposals."""
    queue = ProposalQueue(AllRights.judge)
    for sender, (count, size) in backlogs.items():
        for number in range(count):
            queue.add(sender, named(sender, number, size))
    return queue


def test_proposals_that_fit_into_a_batch_leave_in_order_of_arrival():
    queue = ProposalQueue(AllRights.judge)
    arrived = [(2, b"long, but first"), (2, b"b"), (1, b"c")]
    for sender, data in arrived:
        queue.add(sender, data)
    assert queue.take(WINDOW_BYTES, 0) == [data for _, data in arrived]


def test_backlogs_get_equal_bytes_whatever_their_sizes():
    queue = queue_of({1: (100, LARGE), 2: (1000, LARGE // 10), 3: (5000, 100)})
    batch = queue.take(30 * LARGE, 0)
    shares = [cost_of([data for data in batch if data.startswith(b"%d/" % sender)]) for sender in (1, 2, 3)]
    assert max(shares) - min(shares) <= LARGE + ENTRY_BYTES


def test_a_newcomer_overtakes_any_number_of_backlogs():
    queue = queue_of(dict.fromkeys(range(1, 151), (2, LARGE)))
    queue.take(1, 0)
    queue.add(999, b"light")
    assert queue.take(1, 0) == [b"light"]


@pytest.mark.parametrize("small_backlogs", [0, 3])
def test_a_light_sender_overtakes_equal_backlogs_each_time(small_backlogs):
    backlogs = dict.fromkeys(range(1, 33), (4, LARGE))
    queue = queue_of(backlogs | dict.fromkeys(range(100, 100 + small_backlogs), (1000, 100)))
    for _ in range(100):
        queue.take(LARGE, 0)
        queue.add(999, b"light")
        assert not any(len(data) == LARGE for data in iter(lambda: queue.take(1, 0)[0], b"light"))


def test_proposals_that_have_left_count_as_no_backlog():
    queue = queue_of({1: (2, 10 * LARGE), 2: (5, LARGE)})
    assert queue.backlog_bytes(2) == 5 * (LARGE + ENTRY_BYTES)
    assert len(queue.take(5 * LARGE, 0)) == 5
    assert queue.backlog_bytes(2) == 0


def test_a_large_proposal_is_not_starved_by_small_ones():
    queue = queue_of({1: (1, LARGE), 2: (10_000, 100)})
    assert named(1, 0, LARGE) in queue.take(2 * (LARGE + ENTRY_BYTES), 0)


def test_a_full_window_admits_only_light_senders_up_to_their_allowance():
    queue = queue_of({1: (10, LARGE), 2: (1000, 100)})
    assert len(queue.take(1, 0)) == 1
    assert queue.take(0, 0) == []
    assert {data[:2] for data in queue.take(0, WINDOW_BYTES)} == {b"2/"}
    queue.add(3, b"light")
    assert queue.take(0, LARGE) == [b"light"]
    queue = queue_of({2: (1000, 100)})
    assert LIGHT_BYTES - 1000 < cost_of(queue.take(0, WINDOW_BYTES)) <= LIGHT_BYTES
    assert queue.take(0, WINDOW_BYTES) == []


@given(st.lists(st.tuples(st.integers(1, 4), st.sampled_from((10, 3000, LARGE)), st.integers(0, 5))))
def test_each_proposal_leaves_once_and_in_its_senders_order(steps):
    queue, added, left, removed = ProposalQueue(AllRights.judge), [], [], []
    for number, (sender, size, then) in enumerate(steps):
        added.append(named(sender, number, size))
        queue.add(sender, added[-1])
        if then == 0:
            removed += queue.remove(lambda sender, data: sender == 1)
        elif then < 3:
            left += queue.take((then - 1) * 5000, 10_000)
        assert queue.size_bytes == sum(map(len, added)) - sum(map(len, left + removed))
    while queue:
        left += queue.take(1, 0)
    for prefix in (b"1/", b"2/", b"3/", b"4/"):
        kept = [data for data in added if data.startswith(prefix) and data not in removed]
        assert [data for data in left if data.startswith(prefix)] == kept


@pytest.fixture
def window():
    """That of a follower."""
    storage = MemoryStorage()
    storage.apply_snapshot(Snapshot(SnapshotMetadata(1, 1, ConfState((1, 2, 3)))))
    return Window(
        Node(Config(id=1, election_ticks=10, heartbeat_ticks=1, storage=storage, random=Random(1))),
        lambda: 0.0,
        0,
    )


def fill(window, queue):
    return list(iter(lambda: window.take(queue, False), []))


def test_a_follower_forwards_a_window_and_more_as_it_applies(window):
    queue = queue_of({1: (100, LARGE)})
    first, second = fill(window, queue)
    assert WINDOW_BYTES <= cost_of(first + second) < WINDOW_BYTES + LARGE + ENTRY_BYTES
    queue.add(2, b"light")
    assert fill(window, queue) == [[b"light"]]
    for data in first:
        assert not fill(window, queue)
        window.applied(data)
    assert len(fill(window, queue)) == 1


def test_lost_proposals_leave_the_window_after_a_while_or_with_their_leader(window):
    queue = queue_of({1: (100, LARGE)})
    assert fill(window, queue)
    for _ in range(LOST_TICKS + 1):
        assert not fill(window, queue)
        window.tick()
    assert fill(window, queue)
    window.leadership_changed()
    assert fill(window, queue)


def test_heavy_proposals_go_one_by_one_while_the_database_is_behind(window):
    queue = queue_of({1: (100, LARGE)})
    [only] = window.take(queue, True)
    queue.add(2, b"light")
    assert window.take(queue, True) == [b"light"]
    window.applied(only)
    window.applied(b"light")
    assert len(window.take(queue, True)) == 1


def put_by(member, port, size):
    request = PutRequest(key=b"key", value=bytes(size))
    meta = Meta(peer=f"10.0.0.1:{port}", authority="", headers=[])
    kind = InternalRaftRequest.PUT_FIELD_NUMBER
    return asyncio.ensure_future(member.writes.request(kind, request.SerializeToString(), request, meta=meta))


def test_a_light_connection_writes_before_the_backlog_of_a_heavy_one(tmp_path):
    async def work():
        async with serving(configured(tmp_path), UnsyncedFiles()) as member:
            heavy = [put_by(member, 1, LARGE) for _ in range(100)]
            light = await put_by(member, 2, 10)
            revisions = [answer.revision for answer in await asyncio.gather(*heavy)]
            assert revisions == sorted(revisions)
            assert light.revision < revisions[0]
            assert member.consensus._window.used_bytes == 0

    asyncio.run(work())


def test_a_full_queue_refuses_only_backlogs_and_counts_why(tmp_path):
    async def work():
        async with serving(configured(tmp_path, memory_budget_bytes=20 * LARGE), UnsyncedFiles()) as member:
            backlog = [put_by(member, 1, 10 * LARGE) for _ in range(40)]
            large = [put_by(member, port, LARGE) for port in range(2, 22)]
            small = [put_by(member, 1, 10) for _ in range(10)]
            for calls, served in ((backlog, 34), (large, 20), (small, 10)):
                outcomes = await asyncio.gather(*calls, return_exceptions=True)
                refused = [isinstance(outcome, errors.TOO_MANY_REQUESTS) for outcome in outcomes]
                assert refused == [False] * served + [True] * (len(calls) - served)
            assert member.flow_reasons.refusals.rows() == [("too many pending writes", 6, "10.0.0.1:1")]

    asyncio.run(work())


def test_the_writes_of_many_light_senders_get_no_other_refused(tmp_path):
    async def work():
        async with serving(configured(tmp_path, memory_budget_bytes=20 * LARGE), UnsyncedFiles()) as member:
            light = [put_by(member, port, 60_000) for port in range(2, 602)]
            heavy = [put_by(member, 1, LARGE) for _ in range(10)]
            assert len({answer.revision for answer in await asyncio.gather(*light, *heavy)}) == 610

    asyncio.run(work())
