"""The rules that decide which member is blamed when hashes differ."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from types import SimpleNamespace

import pytest

from pyetcd.member.integrity.corruption import Corruption, Inconsistent, Undecided
from pyetcd.member.integrity.peer_hashes import FromGo
from pyetcd.member.integrity.self_check import SelfCheck
from pyetcd.member.peer.answers import CallFailed, NotPyetcd, PeerHash
from pyetcd.net.urls import Url
from pyetcd.proto import errors
from pyetcd.server import refusals
from pyetcd.store.cluster.members import Member
from pyetcd.store.mvcc.hash import KeyValueHash
from pyetcd.store.storage.bolt import DatabaseError
from tests.member.small_cluster import member, membership
from tests.member.virtual_time import run

Told = PeerHash | Exception
PASSED = "initial corruption checking passed; no corruption"
LATE = "found no peer to compare with"
REVISION = 10


def told(hash: int, compacted: int = 3, revision: int = REVISION) -> PeerHash:
    return PeerHash(0, revision, hash, compacted, revision)


class Compared:
    """Member 1 of as many as `others` has, and one more. Its hash is 7, compacted at 3."""

    def __init__(self, *others: Told) -> None:
        self.others = dict(enumerate(others, 2))
        self.cluster = membership(*(member(id) for id in range(1, len(others) + 2)))
        self.own = [KeyValueHash(7, 3, REVISION)]  # one after another; the last stays
        self.own_before: Mapping[int, KeyValueHash] = {}  # by revision
        self.failures: list[Exception] = []  # of its own hash, one after another
        self.compactions = [KeyValueHash(5, 1, 4), KeyValueHash(6, 4, 8)]
        self.of_compactions: Mapping[int, Sequence[Told]] = {}
        self.by_time: Sequence[tuple[float, Sequence[Told]]] = ()  # until when, and what the others tell then
        self.hash_seconds = 0.0  # for each member
        self.size_bytes = 0
        self.are_go = False
        self.alarms: list[int] = []
        self.outvoted: list[int] = []  # the members that have left, or were asked to
        self.asked: list[int] = []
        self.asked_of_own: list[int] = []
        self.corruption = Corruption(
            self.cluster,
            self,
            self.hash_kv_of_own,
            lambda: REVISION,
            lambda: self.compactions,
            lambda: asyncio.sleep(0),
            lambda: True,
            self.alarms.append,
            1.0,
            lambda: self.size_bytes,
        )

    async def hash_kv_of_own(self, revision: int) -> KeyValueHash:
        self.asked_of_own.append(revision)
        await asyncio.sleep(self.hash_seconds)
        if self.failures:
            raise self.failures.pop(0)
        if 0 < revision < 3:
            raise errors.COMPACTED
        if revision in self.own_before:
            return self.own_before[revision]
        return self.own.pop(0) if len(self.own) > 1 else self.own[0]

    def urls_of(self, member: Member) -> list[str]:
        return list(member.peer_urls)

    async def hash_kv_of_pyetcd(self, url: Url, cluster_id: int, revision: int, seconds: float) -> PeerHash:
        if self.are_go:
            raise NotPyetcd
        return await self.hash_kv(url, cluster_id, revision, seconds)

    async def hash_kv(self, url: Url, cluster_id: int, revision: int, timeout_seconds: float) -> PeerHash:
        id = int(url.text.removeprefix("http://m").partition(":")[0])
        self.asked.append(revision)
        now = asyncio.get_running_loop().time()
        answers = self.of_compactions.get(revision)
        answers = next((then for until, then in self.by_time if now < until), answers)
        answer = self.others[id] if answers is None else answers[id - 2]
        if isinstance(answer, Exception):
            raise answer
        await asyncio.sleep(min(self.hash_seconds, timeout_seconds))
        if self.hash_seconds > timeout_seconds:
            raise CallFailed("timed out")
        return answer

    async def downgrade_enabled_of(self, peer: Member, seconds: float) -> bool:
        return False

    async def ask_to_compare(self, peer: Member, seconds: float, *, is_outvoted: bool) -> bool:
        if is_outvoted:
            self.outvoted.append(peer.id)
        return False

    async def downgrade_enabled(self, url: Url, seconds: float) -> bool:
        return False

    def later(self, *, has_snapshot: bool = False) -> None:
        """Run a member's late check for ten minutes, or that of a snapshot without a checksum."""
        check = SelfCheck(
            self.cluster,
            SimpleNamespace(revision=REVISION),
            self,
            self.corruption,
            leave=lambda why: self.outvoted.append(1),
            raise_alarm=self.alarms.append,
        )
        if has_snapshot:
            check.doubt_snapshot()
        with pytest.raises(TimeoutError):
            run(asyncio.wait_for(check.check_snapshots() if has_snapshot else check.check_late(), 600.0))

    def initially(self) -> None:
        run(self.corruption.check_initially(1.0))

    def now(self) -> list[int]:
        run(self.corruption.check())
        return self.alarms

    def compactions_now(self) -> list[int]:
        run(self.corruption.check_compactions())
        return self.alarms


@pytest.mark.parametrize(
    ("others", "word"),
    [
        ([], ""),
        ([told(7), told(7)], PASSED),
        ([told(8, compacted=4), told(7)], PASSED),  # one has compacted further
        ([CallFailed("refused"), told(7)], PASSED),
        ([told(8, compacted=4), told(8, compacted=4)], LATE),
        ([errors.FUTURE_REVISION(), errors.COMPACTED()], LATE),
        ([CallFailed("refused"), CallFailed("refused")], LATE),
    ],
)
def test_a_start_goes_on_and_says_whether_anybody_was_compared(
    others: list[Told], word: str, capfd: pytest.CaptureFixture[str]
) -> None:
    Compared(*others).initially()
    logged = capfd.readouterr().err
    assert [each for each in (PASSED, LATE) if each in logged] == [word] * bool(word)


@pytest.mark.parametrize(("other", "seconds"), [(told(7), 0.5), (CallFailed("refused"), 0.0)])
def test_a_start_hashes_beside_its_peers_and_not_at_all_without_them(other: Told, seconds: float) -> None:
    compared = Compared(other)
    compared.hash_seconds = 0.5

    async def timed() -> float:
        began = asyncio.get_running_loop().time()
        await compared.corruption.check_initially(1.0)
        return asyncio.get_running_loop().time() - began

    assert run(timed()) == pytest.approx(seconds, abs=0.05)


def test_a_start_stops_hashing_when_its_peers_have_not_answered_in_time() -> None:
    compared = Compared(told(7), told(7))
    compared.hash_seconds = 100.0

    async def timed() -> float:
        began = asyncio.get_running_loop().time()
        await compared.corruption.check_initially(1.0)
        await asyncio.sleep(0)
        assert len(asyncio.all_tasks()) == 1
        return asyncio.get_running_loop().time() - began

    assert run(timed()) == pytest.approx(1.0, abs=0.05)
    assert compared.corruption.is_late


@pytest.mark.parametrize(("gib", "compared_ids"), [(2, set()), (24, {1, 2, 3})])
def test_the_peers_get_more_time_for_the_hash_of_a_larger_database(gib: int, compared_ids: set[int]) -> None:
    compared = Compared(told(7), told(7))
    compared.hash_seconds, compared.size_bytes = 100.0, gib << 30
    assert run(compared.corruption.present_hashes()).keys() == compared_ids


@pytest.mark.parametrize(("hash", "refusal"), [(8, Inconsistent), (9, Undecided)])
def test_a_hash_over_more_history_confirms_an_equal_one(hash, refusal) -> None:
    with pytest.raises(Inconsistent) as raised:
        Compared(told(8), told(hash, compacted=2)).initially()
    assert raised.type is refusal


@pytest.mark.parametrize(("hash", "alarms"), [(8, [0]), (7, [])])
def test_a_member_that_reached_no_peer_at_its_start_is_compared_later(hash: int, alarms: list[int]) -> None:
    refused = [CallFailed("refused")]
    compared = Compared(*refused)
    compared.by_time = [(95.0, refused), (1e9, [told(hash)])]
    compared.initially()
    compared.later()
    assert (compared.outvoted, compared.alarms) == ([], alarms)


@pytest.mark.parametrize(
    ("others", "blamed", "alarms"),
    [
        ([told(7), told(8)], [3], []),
        ([told(8), told(8)], [1], []),
        ([told(7), told(8), told(8), told(8)], [1], []),
        ([told(8), told(9)], [], [0]),
        ([told(7), told(8), told(8)], [], [0]),
        # A voter that cannot be compared yet may still decide it.
        ([told(8), CallFailed("refused")], [], []),
        ([told(8), told(8, compacted=4)], [], []),
        ([told(7), told(8), CallFailed("refused")], [], []),
    ],
)
def test_a_late_comparison_blames_only_whom_a_majority_contradicts(
    others: list[Told], blamed: list[int], alarms: list[int]
) -> None:
    compared = Compared(*[CallFailed("refused")] * len(others))
    compared.initially()
    compared.by_time = [(40.0, others), (1e9, [told(7)] * len(others))]
    compared.later()
    assert (compared.outvoted, compared.alarms) == (blamed, alarms)


@pytest.mark.parametrize(("second", "is_sound"), [(7, True), (8, False), (9, False)])
def test_a_refused_start_advises_replacing_no_member_of_a_majority(second: int, is_sound: bool) -> None:
    with pytest.raises(Inconsistent, match="1 found data inconsistency with peers") as refused:
        Compared(told(second), told(8)).initially()
    remedy = str(refusals.log_fields(refused.value)["remedy"])
    assert ("Stop the members that differ (3)" in remedy) == is_sound


def test_where_peers_heal_only_a_member_of_the_majority_starts_and_it_tells_the_other() -> None:
    compared = Compared(told(7), told(7))
    compared.by_time = [(40.0, [told(7), told(8)])]
    run(compared.corruption.check_initially(1.0, peers_heal=True))
    compared.later()
    assert (compared.outvoted, compared.alarms) == ([3], [])
    for second in (told(8), CallFailed("refused")):
        with pytest.raises(Inconsistent):
            run(Compared(second, told(8)).corruption.check_initially(1.0, peers_heal=True))


def test_a_late_comparison_that_a_snapshot_aborts_is_made_again() -> None:
    compared = Compared(CallFailed("refused"))
    compared.initially()
    compared.by_time, compared.failures = [(70.0, [told(8)]), (1e9, [told(7)])], [errors.LEADER_CHANGED()]
    compared.later()
    assert (compared.failures, compared.alarms) == ([], [0])


@pytest.mark.parametrize(("hash", "outvoted"), [(5, []), (9, [1])])
def test_a_snapshot_among_go_members_is_compared_only_by_a_cached_hash(
    hash: int, outvoted: list[int]
) -> None:
    compared = Compared(told(8), told(8))
    compared.are_go, compared.of_compactions = True, {4: [told(hash, 1)] * 2}
    compared.later(has_snapshot=True)
    assert (compared.outvoted, set(compared.asked)) == (outvoted, {4})


def test_a_transient_difference_is_not_corruption() -> None:
    """Such as a member tells that is being put right just then."""
    compared = Compared(told(8), told(7))
    compared.by_time = [(0.5, [told(8), told(7)]), (1e9, [told(7), told(7)])]
    compared.initially()
    assert compared.now() == []
    assert compared.compactions_now() == []


@pytest.mark.parametrize(
    ("latest", "blamed"),
    [
        (told(6, revision=9), []),
        (told(7, revision=9), [2]),
        (told(7, revision=9)._replace(hash_revision=0), []),
        (CallFailed("gone"), []),
    ],
)
def test_a_follower_that_is_behind_is_compared_at_its_own_revision(latest: Told, blamed: list[int]) -> None:
    compared = Compared(latest)
    compared.of_compactions = {REVISION: [errors.FUTURE_REVISION()]}
    compared.own_before = {9: KeyValueHash(6, 3, 9)}
    assert compared.now() == blamed


def test_a_follower_that_is_behind_the_last_compaction_is_not_compared() -> None:
    compared = Compared(told(8, revision=2))
    compared.of_compactions = {REVISION: [errors.FUTURE_REVISION()]}
    assert compared.now() == []


def test_an_ambiguous_hash_proves_nothing() -> None:
    """No key exists at the revision."""
    compared = Compared(told(8), told(8))
    compared.own = [KeyValueHash(7, 3, REVISION, certain=False)]
    compared.compactions = [KeyValueHash(6, 4, 8, certain=False)]
    compared.of_compactions = {8: [told(9, 4), told(9, 4)]}
    compared.initially()
    assert compared.now() == []
    assert compared.compactions_now() == []


@pytest.mark.parametrize(("certain", "theirs"), [(True, 8), (False, 7)])
def test_the_autopilot_sees_a_difference_only_where_the_hash_is_certain(certain: bool, theirs: int) -> None:
    compared = Compared(told(8))
    compared.own = [KeyValueHash(7, 3, REVISION, certain=certain)]
    assert run(compared.corruption.hashes_of([1, 2], FromGo.COMPUTED)) == {1: 7, 2: theirs}


def test_a_start_ends_when_one_of_the_others_holds_something_else() -> None:
    with pytest.raises(Inconsistent, match=r"^1 found data inconsistency with peers$"):
        Compared(told(7), told(8)).initially()


def test_at_a_start_all_are_compared_at_the_same_revision_whatever_is_applied_meanwhile() -> None:
    compared = Compared(told(7), told(7))
    compared.initially()
    assert compared.asked + compared.asked_of_own == [REVISION] * 3


def test_a_start_goes_on_when_what_would_be_compared_is_compacted_meanwhile() -> None:
    compared = Compared(told(8), told(8))
    compared.failures.append(errors.COMPACTED())
    compared.initially()


@pytest.mark.parametrize(
    ("others", "blamed"),
    [
        ([told(7), told(7)], []),
        ([told(7), told(8)], [3]),
        ([told(8), told(8)], [2]),  # one alarm at most
        ([told(8, compacted=2), told(7)], []),  # it compacts later: nothing to compare
        ([told(7, compacted=4), told(7)], [2]),
        ([told(7, revision=REVISION + 1), told(7)], [2]),
        ([CallFailed("refused"), errors.COMPACTED()], []),
    ],
)
def test_the_leader_blames_whoever_cannot_be_right(others: list[Told], blamed: list[int]) -> None:
    assert Compared(*others).now() == blamed


def test_the_leader_blames_itself_for_a_hash_that_changes() -> None:
    compared = Compared(told(7), told(8))
    compared.own = [KeyValueHash(7, 3, REVISION), KeyValueHash(9, 3, REVISION)]
    assert compared.now() == [1]
    compared = Compared(told(7), told(7))
    compared.own = [KeyValueHash(7, 3, REVISION), KeyValueHash(9, 3, REVISION + 1)]
    assert compared.now() == []


@pytest.mark.parametrize(
    ("answers", "blamed"),
    [
        ([told(6, 4), told(6, 4)], []),
        ([told(6, 4), told(9, 4)], [3]),
        ([told(9, 4), told(9, 4)], [1]),  # the leader is the minority
        ([told(8, 4), told(9, 4)], [0]),  # nobody knows who is right
        ([told(6, 4), told(6, 4), told(8, 4), told(9, 4)], [4, 5]),
        ([told(9, 4)], [0]),
    ],
)
def test_the_minority_is_blamed_for_a_compaction(answers: list[Told], blamed: list[int]) -> None:
    compared = Compared(*answers)
    compared.of_compactions = {8: answers}
    assert compared.compactions_now() == blamed
    assert set(compared.asked) == {8}, "older ones need not be looked at"


@pytest.mark.parametrize("check", [Corruption.check_for_ever, Corruption.check_compactions_for_ever])
def test_a_check_that_was_asked_for_raises_its_alarm_after_one_interval_as_etcd_does(check) -> None:
    compared = Compared(told(7), told(8))
    compared.of_compactions = {8: [told(6, 4), told(9, 4)]}
    with pytest.raises(TimeoutError):
        run(asyncio.wait_for(check(compared.corruption, 1.0), 1.1))  # in virtual time
    assert compared.alarms == [3]


def test_an_older_compaction_is_looked_at_when_not_all_tell_of_the_latest() -> None:
    compared = Compared(told(7), told(7))
    compared.of_compactions = {8: [told(6, 4), CallFailed("refused")], 4: [told(5, 1), told(9, 1)]}
    assert compared.compactions_now() == [3]
    compared.of_compactions = {8: [told(6, 4), told(9, 2)], 4: [told(5, 1), told(5, 1)]}
    compared.alarms.clear()
    assert compared.compactions_now() == []
    assert compared.asked == [8, 8, 4, 4, 4, 4, 8, 8, 4, 4]


def test_what_all_have_agreed_on_is_not_asked_again() -> None:
    compared = Compared(told(6, 4), told(6, 4))
    compared.of_compactions = {8: [told(6, 4), told(6, 4)]}
    for _ in range(3):
        assert compared.compactions_now() == []
    assert compared.asked == [8, 8]


def test_a_start_ends_when_the_members_own_data_cannot_be_read() -> None:
    compared = Compared(told(7), told(7))
    compared.failures = [DatabaseError("db", "page 3: invalid")]
    with pytest.raises(Inconsistent, match=r"^1 failed to fetch hash \(page 3: invalid\)$"):
        compared.initially()


def test_an_error_of_the_system_is_not_taken_for_different_data() -> None:
    compared = Compared(told(7), told(7))
    compared.failures = [OSError("stale file handle")]
    with pytest.raises(OSError, match="stale file handle"):
        compared.initially()


def test_comparisons_go_on_after_one_that_failed() -> None:
    async def until_blamed(compared: Compared) -> None:
        task = asyncio.create_task(compared.corruption.check_for_ever(0.001))
        async with asyncio.timeout(10):
            while not compared.alarms:
                await asyncio.sleep(0.001)
        task.cancel()

    compared = Compared(told(7), told(8))
    compared.failures = [DatabaseError("db", "page 3: invalid"), errors.STOPPED(), OSError("read")]
    run(until_blamed(compared))
    assert (set(compared.alarms), compared.failures) == ({3}, [])


@pytest.mark.parametrize(("are_go", "seconds"), [(False, 1), (True, 2)])
def test_go_members_never_hash_at_the_same_time(are_go: bool, seconds: int) -> None:
    compared = Compared(told(7), told(7))
    compared.are_go, compared.hash_seconds = are_go, 1.0

    async def work() -> float:
        clock = asyncio.get_running_loop().time
        began = clock()
        assert all(
            answer.hash for answer in await compared.corruption.ask_all(REVISION, 5.0, FromGo.COMPUTED)
        )
        return clock() - began

    assert round(run(work())) == seconds


def test_the_hash_of_a_compaction_at_revision_zero_is_not_what_a_member_holds() -> None:
    """Two Go members that repeat it would outvote this one during an alarm."""
    repeated = PeerHash(0, REVISION, 5, -1, 0)
    assert list(run(Compared(repeated, repeated).corruption.holdings_of({1, 2, 3}))) == [1]
