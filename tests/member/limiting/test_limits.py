"""Limits of prefixes and users, as the clients of one member meet them."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable
from pathlib import Path
from unittest import mock

import pytest

from pyetcd.client import errors as client_errors
from pyetcd.member.limiting.meters import PrefixQuota, Rate
from pyetcd.member.limiting.prefixes import Prefixes
from pyetcd.proto import rpc_pb2 as rpc
from pyetcd.proto.limits import Kind, Limit
from pyetcd.proto.splice import varint
from pyetcd.store.mvcc.answer import Job, finish
from pyetcd.store.mvcc.store import Store
from tests.member.limiting.teams import DENIED, FULL, PROMISED_SECONDS, Teams, sized, teams, txn
from tests.member.virtual_time import run
from tests.member.whole_members import KINDS
from tests.store.mvcc.mvcc_fakes import Background, Book, MemoryBackend

QUOTA = Limit(Kind.LIVE_BYTES, b"/a/", 1000)
WRITES = Limit(Kind.WRITE_RATE, b"/a/", 1000)
REQUESTS = Limit(Kind.REQUEST_RATE, b"a", 3)
TOO_FAST = "etcdserver: too many requests of this prefix, at most 1000 bytes a second"
TOO_MANY = "etcdserver: too many requests of this user, at most 3 a second"
READ = rpc.RangeRequest(key=b"/a/1")
EVERYTHING = rpc.DeleteRangeRequest(key=b"\0", range_end=b"\0")


def with_teams(**settings: object) -> Callable[[Callable[[Teams], Awaitable[None]]], Callable[[Path], None]]:
    def make_test(steps: Callable[[Teams], Awaitable[None]]) -> Callable[[Path], None]:
        def test(tmp_path: Path) -> None:
            async def scenario() -> None:
                async with teams(tmp_path, **settings) as made:
                    await steps(made)

            run(scenario())

        return test

    return make_test


# Live bytes


@with_teams()
async def test_a_quota_counts_what_is_there_and_refuses_only_growth_that_is_not_roots(t: Teams) -> None:
    assert not await t.put("a", b"/a/1", 900)
    await t.limit(QUOTA)
    assert [await t.put("a", b"/a/2", size) for size in (101, 100)] == [FULL, ""]
    assert not await t.put("b", b"/b/1", 5000)
    assert not await t.put("root", b"/a/3", 5000)
    assert [await t.put("a", b"/a/1", size) for size in (901, 900, 10)] == [FULL, "", ""]
    assert not await t.ask("a", rpc.DeleteRangeRequest(key=b"/a/3"))
    assert [await t.put("a", b"/a/3", size) for size in (891, 890)] == [FULL, ""]
    await t.limit(QUOTA._replace(maximum=2000))
    assert [await t.put("a", b"/a/4", size) for size in (1001, 1000)] == [FULL, ""]
    assert not await t.ask("root", rpc.DeleteRangeRequest(key=QUOTA.key))
    await asyncio.sleep(PROMISED_SECONDS)
    assert not await t.put("a", b"/a/5", 5000)


@with_teams()
async def test_writes_under_way_claim_their_room_until_they_end(t: Teams) -> None:
    await t.limit(QUOTA)
    not_taken = txn([], [sized(b"/a/1", 1000)])
    no_lease = rpc.PutRequest(key=b"/a/1", value=bytes(900), lease=7)
    assert not await t.ask("a", not_taken)
    assert "lease not found" in await t.ask("a", no_lease)
    assert await t.at_once("a", [sized(b"/a/1", 400)] * 5) == [""] * 5
    assert await t.at_once("a", [sized(b"/a/%d" % n, 300) for n in (2, 3, 4)]) == ["", "", FULL]


@with_teams()
async def test_a_transaction_costs_what_its_dearer_branch_does_at_any_depth(t: Teams) -> None:
    await t.limit(QUOTA)
    assert await t.ask("a", txn([sized(b"/a/1", 600), sized(b"/a/2", 600)])) == FULL
    assert await t.ask("a", txn([sized(b"/a/1", 600), txn([], [sized(b"/a/2", 600)])])) == FULL
    assert await t.ask("a", txn([sized(b"/a/1", 10)], [sized(b"/a/2", 1001)])) == FULL
    assert not await t.ask("a", txn([sized(b"/a/1", 600)], [sized(b"/a/2", 600)]))


@with_teams()
async def test_a_large_deletion_and_the_end_of_a_lease_make_room(t: Teams) -> None:
    await t.limit(QUOTA._replace(maximum=10_000))
    for deletion in (rpc.DeleteRangeRequest(key=b"/a/", range_end=b"/a0"), rpc.LeaseRevokeRequest(ID=7)):
        await t.ask("a", rpc.LeaseGrantRequest(ID=7, TTL=100))
        for hundred in range(10):
            keys = [b"/a/%07d" % (100 * hundred + n) for n in range(100)]
            assert not await t.ask("a", txn([rpc.PutRequest(key=key, lease=7) for key in keys]))
        assert await t.put("a", b"/a/x", 4) == FULL
        assert not await t.ask("a", deletion)
        await asyncio.sleep(0.1)
        assert t.metrics().value("pyetcd_limit_use", subject="/a/") == 0


@with_teams()
async def test_every_limit_of_nested_prefixes_holds(t: Teams) -> None:
    await t.limit(QUOTA, Limit(Kind.LIVE_BYTES, b"/a/logs/", 300))
    assert [await t.put("a", b"/a/logs/1", size) for size in (301, 300)] == [FULL, ""]
    assert [await t.put("a", b"/a/z", size) for size in (701, 700)] == [FULL, ""]


def test_a_key_has_the_meters_of_exactly_its_prefixes() -> None:
    chance = random.Random(1)

    def word() -> bytes:
        return bytes(chance.choices(b"\0ab\xff", k=chance.randint(1, 4)))

    for _ in range(50):
        meters = [Rate(Limit(Kind.WRITE_RATE, word(), 1), True) for _ in range(chance.randrange(30))]
        prefixes = Prefixes(meters)
        for key in (word() for _ in range(50)):
            expected = [meter for meter in meters if key.startswith(meter.limit.subject)]
            assert prefixes.covering(key) == sorted(expected, key=lambda meter: len(meter.limit.subject))


def test_a_measurement_takes_slices_and_counts_a_write_between_them_once() -> None:
    store = Store(MemoryBackend(), Book(), Background())
    for key in (b"p", b"r", *(b"q%03d" % number for number in range(1000))):
        store.put_simple(key, b"")
    quota = PrefixQuota(Limit(Kind.LIVE_BYTES, b"q", 1), True)
    store.watch_sizes(quota.note_size)
    measuring = quota.measure(store)
    next(measuring)
    assert 0 < quota.held_bytes < 4000
    for key in (b"q000", b"q999"):
        store.put_simple(key, bytes(50))
    store.delete_keys([b"q001", b"q998"])
    finish(measuring)
    assert quota.held_bytes == 998 * 4 + 2 * 50


async def limit_measured_late(t: Teams, seconds: float, *limits: Limit) -> None:
    """Set limits, whose measurement begins so many seconds after they hold."""
    loop = asyncio.get_running_loop()
    start, due = t.member.jobs.start, loop.time() + PROMISED_SECONDS + seconds

    def start_late(job: Job[object], *callbacks: Callable[..., None], goes_first: bool = False) -> object:
        if goes_first:
            return start(job, *callbacks, goes_first=True)
        return loop.call_at(due, start, job, *callbacks)

    with mock.patch.object(t.member.jobs, "start", start_late):
        await t.limit(*limits)


@with_teams()
async def test_growth_under_a_prefix_waits_until_that_is_measured_and_nothing_else_does(t: Teams) -> None:
    for key in (b"/a/1", b"/a/2", b"/a/3"):
        assert not await t.put("a", key, 450)
    await limit_measured_late(t, 1, QUOTA, Limit(Kind.LIVE_BYTES, b"/b/", 1, count_only=True))
    puts = [sized(b"/a/1", 450), sized(b"/a/4", 101), sized(b"/a/5", 100), sized(b"/a/6", 100)]
    waiting = asyncio.ensure_future(t.at_once("a", puts))
    await asyncio.sleep(0.2)
    assert not await t.put("b", b"/b/1", 100)
    assert not await t.put("root", b"/a/2", 450)
    assert not await t.ask("a", rpc.DeleteRangeRequest(key=b"/a/3"))
    assert not waiting.done()
    assert await waiting == ["", FULL, "", FULL]


@with_teams()
async def test_writes_that_have_waited_for_a_measurement_are_no_burst(t: Teams) -> None:
    await limit_measured_late(t, 3, QUOTA._replace(maximum=10**6), WRITES)
    puts = []
    for number in range(15):  # 820 of 1,000 bytes a second
        puts.append(asyncio.ensure_future(t.put("a", b"/a/%d" % number, 100)))
        await asyncio.sleep(0.2)
    assert not any(await asyncio.gather(*puts))


@with_teams(quota_backend_bytes=1_000_000)
async def test_a_team_raises_no_alarm_while_its_prefix_is_measured(t: Teams) -> None:
    for number in range(3):
        assert not await t.put("a", b"/a/%d" % number, 200_000)
    await limit_measured_late(t, 3, QUOTA._replace(maximum=650_000))
    assert await t.put("a", b"/a/large", 500_000) == FULL
    await asyncio.sleep(1)
    assert not t.member.alarms.active()


# Rates


@with_teams()
async def test_written_bytes_refill_and_a_refused_write_takes_none(t: Teams) -> None:
    await t.limit(WRITES, QUOTA._replace(maximum=700))
    assert await t.put("a", b"/a/1", 800) == FULL
    assert [await t.put("a", b"/a/1", size) for size in (536, 536, 337, 336)] == ["", TOO_FAST, TOO_FAST, ""]
    assert not await t.put("root", b"/a/1", 600)
    assert await t.ask("a", rpc.PutRequest(key=b"/a/1", ignore_value=True)) == TOO_FAST
    assert not await t.ask("a", rpc.DeleteRangeRequest(key=b"/a/1"))
    await asyncio.sleep(0.5)
    assert [await t.put("a", b"/a/1", size) for size in (536, 400)] == [TOO_FAST, ""]


@with_teams()
async def test_a_write_above_a_seconds_allowance_passes_and_is_paid_off(t: Teams) -> None:
    await t.limit(WRITES)
    assert not await t.put("a", b"/a/1", 5000)
    await asyncio.sleep(4)
    assert await t.put("a", b"/a/1", 10) == TOO_FAST
    await asyncio.sleep(1.1)
    assert not await t.put("a", b"/a/1", 5000)


@with_teams()
async def test_a_stranger_neither_meets_nor_uses_the_limits_of_a_prefix(t: Teams) -> None:
    await t.limit(QUOTA, WRITES)
    mixed = txn([sized(b"/b/1", 10), sized(b"/a/1", 900)])
    assert await t.at_once("b", [sized(b"/a/1", 900), sized(b"/a/1", 5000), mixed]) == [DENIED] * 3
    assert "user name is empty" in await t.put("nobody", b"/a/1", 5000)
    assert not await t.put("a", b"/a/1", 1000)


@with_teams()
async def test_a_users_rate_binds_an_older_token_and_spares_deletions_and_health_checks(t: Teams) -> None:
    await t.limit(REQUESTS, REQUESTS._replace(subject=b"root"))
    assert await t.at_once("a", [READ] * 4) == ["", "", "", TOO_MANY]
    assert await t.at_once("root", [READ] * 4) + await t.at_once("wide", [READ] * 4) == [""] * 8
    deletion = rpc.DeleteRangeRequest(key=b"/a/1")
    spared = [
        deletion,
        txn([txn([deletion])], [READ]),
        rpc.LeaseRevokeRequest(ID=7),
        rpc.RangeRequest(key=b"health"),
        rpc.AlarmRequest(),
        rpc.StatusRequest(),
        rpc.MemberListRequest(),
    ]
    assert TOO_MANY not in await t.at_once("a", spared)
    listing = rpc.RangeRequest(key=b"/a/", range_end=b"/a0")
    disguised = [txn([deletion, listing]), txn([deletion], [sized(b"/a/2", 9)]), txn([READ])]
    assert await t.at_once("a", disguised) == [TOO_MANY] * 3
    await t.limit(REQUESTS._replace(maximum=5))
    assert await t.at_once("a", [READ] * 5) == [""] * 5


@pytest.mark.parametrize("text", [TOO_FAST, TOO_MANY])
def test_the_client_has_a_class_for_an_exceeded_rate(text: str) -> None:
    error = client_errors.from_status(8, text)
    assert type(error) is client_errors.RateExceeded
    assert isinstance(error, client_errors.InvalidRequest)


@with_teams()
async def test_a_limit_that_only_counts_refuses_nothing_and_only_root_sees_names(t: Teams) -> None:
    await t.limit(*(limit._replace(count_only=True) for limit in (QUOTA, WRITES, REQUESTS)))
    assert await t.at_once("a", [sized(b"/a/%d" % n, 600) for n in range(5)]) == [""] * 5
    await asyncio.sleep(4)

    def by_kind(name: str, as_root: bool = True) -> list[float | None]:
        return [t.metrics(as_root).value(name, kind=kind.value, mode="count") for kind in Kind]

    assert by_kind("pyetcd_limit_max") == [1000, 1000, 3]
    assert by_kind("pyetcd_limit_use") == pytest.approx([3000, 5 * 664 / 5, 5 / 5], rel=0.1)
    assert by_kind("pyetcd_limit_exceeded_total") == [4, 4, 2]
    assert by_kind("pyetcd_limits_highest_use_ratio", as_root=False)[0] == 3
    assert "/a/" not in repr(t.metrics(as_root=False))
    assert not await t.ask("root", EVERYTHING)
    await asyncio.sleep(PROMISED_SECONDS)
    assert by_kind("pyetcd_limit_max") == [None] * 3
    assert by_kind("pyetcd_limits_exceeded_total", as_root=False) == [4, 4, 2]


@with_teams(quota_backend_bytes=3_000_000)
async def test_a_team_that_rewrites_a_key_as_fast_as_it_can_stops_nobody(t: Teams) -> None:
    async def errors_of_b_beside_a_flood() -> set[str]:
        errors = set()
        for _ in range(50):
            await t.at_once("a", [sized(b"/a/1", 50_000)] * 4)
            errors.add(await t.put("b", b"/b/1", 100))
            await asyncio.sleep(0.2)
        return errors

    await t.limit(QUOTA._replace(maximum=200_000), WRITES._replace(maximum=100_000))
    assert await errors_of_b_beside_a_flood() == {""}
    assert not t.member.alarms.active()
    assert not await t.ask("root", rpc.DeleteRangeRequest(key=WRITES.key))
    assert FULL in await errors_of_b_beside_a_flood(), "a quota alone does not bound the history"


@with_teams(quota_backend_bytes=3_000_000)
async def test_copies_of_a_value_that_is_still_under_way_do_not_fill_the_database(t: Teams) -> None:
    await t.limit(QUOTA._replace(maximum=200_000), WRITES._replace(maximum=100_000))
    copy = rpc.PutRequest(key=b"/a/1", ignore_value=True)
    errors = await t.at_once("a", [sized(b"/a/1", 50_000), *[copy, txn([txn([copy])])] * 50])
    await asyncio.sleep(1)
    assert not await t.put("b", b"/b/1", 100)
    assert errors.count("") == 2
    assert not await t.ask("a", copy)
    await t.limit(WRITES._replace(subject=b"/b/"))
    assert not await t.put("a", b"/a/2", 10)
    errors = await asyncio.gather(t.ask("b", txn([sized(b"/b/1", 10), copy])), t.ask("a", copy))
    assert errors == [DENIED, ""], "a stranger's copy counts for nothing"


@with_teams()
async def test_tiny_puts_make_no_more_history_than_their_rate_allows(t: Teams) -> None:
    await t.limit(WRITES._replace(maximum=50_000))
    before = t.member.backend.size_in_use_bytes
    await t.at_once("a", [txn([rpc.PutRequest(key=b"/a/%c" % n) for n in range(100)])] * 50)
    await asyncio.sleep(1)
    assert 25_000 < t.member.backend.size_in_use_bytes - before < 60_000


@with_teams(quota_backend_bytes=1_000_000)
async def test_a_write_that_is_refused_anyway_raises_no_alarm(t: Teams) -> None:
    await t.limit(QUOTA)
    errors = [await t.put(user, b"/a/1", 1_000_000) for user in ("a", "b")]
    errors.append(await t.ask("b", txn([txn([sized(b"/a/1", 1_000_000)])])))
    await asyncio.sleep(1)
    assert not t.member.alarms.active()
    assert errors == [FULL, DENIED, DENIED]
    assert await t.put("b", b"/b/1", 1_000_000) == FULL
    await asyncio.sleep(1)
    assert t.member.alarms.active()


# The flags


@with_teams(prefix_quota=("/a/=1000",), max_requests_per_user=3)
async def test_the_flags_bind_root_and_a_deletion_but_no_login(t: Teams) -> None:
    await t.limit(QUOTA._replace(maximum=5000))
    assert [await t.put("root", b"/a/1", size) for size in (1001, 1000, 1000)] == [FULL, "", ""]
    assert await t.ask("root", rpc.DeleteRangeRequest(key=b"/a/1")) == TOO_MANY
    assert not await t.ask("root", rpc.AuthenticateRequest(name="root", password="p"))


# The keys of limits


@with_teams()
async def test_only_root_touches_the_keys_of_limits(t: Teams) -> None:
    assert not await t.ask("wide", EVERYTHING), "there is no limit yet"
    put = rpc.PutRequest(key=QUOTA.key, value=QUOTA.value)
    guarded = txn([put])
    guarded.compare.add(key=QUOTA.key, target=rpc.Compare.MOD, mod_revision=0)
    puts = [put, txn([put]), guarded, txn([READ], [txn([put])])]
    assert await t.at_once("wide", puts) == [DENIED] * 4
    assert not await t.ask("root", put)
    deletions = [EVERYTHING, rpc.DeleteRangeRequest(key=WRITES.key), txn([], [txn([EVERYTHING])])]
    assert await t.at_once("wide", deletions) == [DENIED] * 3
    assert not await t.ask("wide", rpc.DeleteRangeRequest(key=b"/", range_end=b"\0"))
    assert not await t.ask("wide", rpc.DeleteRangeRequest(key=b"\0", range_end=b".pyetcd/limits/"))


@with_teams()
async def test_a_repeated_write_is_charged_once_and_needs_root_anew(t: Teams) -> None:
    await t.limit(Limit(Kind.LIVE_BYTES, b"/a/", 100))
    grant = rpc.AuthUserGrantRoleRequest(user="wide", role="root")
    revoke = rpc.AuthUserRevokeRoleRequest(name="wide", role="root")
    for change, user, put, error in (
        (grant, "a", sized(b"/a/1", 100), ""),
        (revoke, "wide", rpc.PutRequest(key=QUOTA.key, value=QUOTA.value), DENIED),
    ):
        kind, root = KINDS[change.DESCRIPTOR.name], t.member.auth.root()
        data = t.member._waiters.add(
            kind, varint(kind << 3 | 2), change.SerializeToString(), change, lambda *_: None, None, 0.0, root
        )
        t.member.consensus.propose(data)  # just ahead of the put, in the same batch
        assert await t.ask(user, put) == error
        assert t.member.outdated_writes.pause_seconds(), "the put was not outdated"


@with_teams(has_users=False)
async def test_without_users_limits_bind_everybody_and_everybody_may_change_them(t: Teams) -> None:
    covering = Limit(Kind.LIVE_BYTES, b".", 1)
    await t.limit(covering, REQUESTS._replace(maximum=1))
    await t.limit(QUOTA)
    assert [await t.put("", b"/a/1", size) for size in (1001, 1000)] == [FULL, ""]


@with_teams(has_users=False)
async def test_an_invalid_limit_is_refused_or_else_counted_and_ignored(t: Teams) -> None:
    assert not await t.ask("", rpc.LeaseGrantRequest(ID=7, TTL=100))
    wrong = rpc.PutRequest(key=QUOTA.key, value=b'{"max": "1kB"}')
    leased = rpc.PutRequest(key=WRITES.key, value=WRITES.value, lease=7)
    assert 'invalid limit ".pyetcd/limits/live-bytes//a/": "max" must be' in await t.ask(
        "", txn([READ, wrong])
    )
    assert "must have no lease" in await t.ask("", leased)
    await t.limit(QUOTA, Limit(Kind.LIVE_BYTES, b"/b/", 10))
    for put in (wrong, leased):  # as through a Go member
        t.member.store.put(put)
    await asyncio.sleep(PROMISED_SECONDS)
    assert [await t.put("", key, 5000) for key in (b"/a/1", b"/a/2", b"/b/1")] == ["", "", FULL]
    assert t.metrics(as_root=False).value("pyetcd_limits_stored", state="ignored") == 2


def test_a_restarted_member_has_its_limits_and_their_use(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with teams(tmp_path, has_users=False) as t:
            await t.limit(QUOTA)
            assert not await t.put("", b"/a/1", 900)
        async with teams(tmp_path, has_users=False) as t:
            await asyncio.sleep(PROMISED_SECONDS)
            assert [await t.put("", b"/a/2", size) for size in (101, 100)] == [FULL, ""]

    run(scenario())
