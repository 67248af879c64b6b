"""Listings, space, history, leases, access and the overview, on pyetcd and Go etcd."""

from __future__ import annotations

import random
import re
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from pyetcd import explore
from pyetcd.client.blocking.client import Client, connect
from pyetcd.client.errors import PermissionDenied, Unavailable
from pyetcd.client.results import KeyValue, RangeResult
from pyetcd.explore import cursor, finish, replay
from pyetcd.explore.fetching import fetch
from pyetcd.explore.observing.overview import overview_of
from pyetcd.net.dialing import Deadline
from tests.clusters.cluster import Cluster, until
from tests.clusters.programs import OURS
from tests.explore.explore_data import fill, listed, stored
from tests.interop.servers import Etcd


@pytest.fixture
def answers(monkeypatch: pytest.MonkeyPatch) -> list[RangeResult]:
    """The responses to all range requests."""
    seen, real = [], Client.range

    def recording(*args: object, **options: object) -> RangeResult:
        seen.append(real(*args, **options))
        return seen[-1]

    monkeypatch.setattr(Client, "range", recording)
    return seen


@pytest.mark.parametrize("separator", [b"", b"/", b"\xff", b"a/"])
def test_pages_hold_every_key_once_whatever_its_bytes(
    client: Client, monkeypatch: pytest.MonkeyPatch, separator: bytes
) -> None:
    monkeypatch.setattr(cursor, "WINDOWS_FROM_KEYS", 0)
    monkeypatch.setattr(cursor, "PAGE_KEYS_MAX", 8)
    chance = random.Random(1)
    parts = [b"\0", b"/", b"a", b"\xff", b"long" * 70]
    keys = sorted({b"".join(chance.choices(parts, k=chance.randint(1, 6))) for _ in range(700)})
    fill(client, dict.fromkeys(keys, b"v"))
    for prefix in (b"", b"/", b"\xff", b"a\0", b"none"):
        names = [key[len(prefix) :] for key in keys if key.startswith(prefix)]
        heads = [b"".join(name.partition(separator)[:2]) if separator else name for name in names]
        for limit in (7, 1000):
            assert listed(client, prefix, separator, limit) == [*Counter(prefix + h for h in heads).items()]


def test_a_scan_does_not_make_the_server_count_the_rest_for_each_page(
    client: Client, answers: list[RangeResult], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cursor, "PAGE_KEYS_MAX", 20)
    fill(client, {b"%d/%04d" % divmod(number, 1000): b"" for number in range(8000)})
    assert finish(explore.space(client)).total.keys == 8000
    assert sum(answer.total for answer in answers) < 8000 * 60  # 8000 * 200 without windows
    answers.clear()
    assert listed(client, b"", b"/") == [(b"%d/" % number, 1000) for number in range(8)]
    assert sum(len(answer.items) for answer in answers) < 100


def test_pages_of_large_values_stay_small(client: Client, answers: list[RangeResult]) -> None:
    for number in range(30):
        client.put(b"%d" % number, bytes(300_000))
    assert len(listed(client, b"", b"")) == 30
    assert max(len(answer.items) for answer in answers) == 8


def test_a_search_ignores_case_and_survives_a_compaction(client: Client) -> None:
    fill(client, {b"%d" % n: b"" for n in range(50)} | {"Äpfel".encode(): b"", b"k": b"\xff\xc3\xa4PFEL"})
    work = explore.search(client, "äpfel")
    assert next(work) == explore.Progress(8, 52, [])
    client.compact(client.put("0", "").revision)
    assert [entry.key.decode() for step in work for entry in step.result] == ["k", "Äpfel"]
    assert sum(len(step.result) for step in explore.search(client, "äpfel", in_values=False)) == 1


def test_space_is_added_up_by_prefix(client: Client) -> None:
    fill(client, {b"/a/m/%02d" % n: b"..." for n in range(40)} | {b"/a/a": b"", b"/a/z": b"12345", b"b": b""})
    client.put("b", "")
    found = finish(explore.space(client, depth=2, most=2))
    rows = [(row.prefix, row.keys, row.changes) for row in (found.total, *found.prefixes)]
    assert rows == [(b"", 43, 44), (b"/a/m/", 40, 40), (b"/a/", 2, 2)]
    assert [row.size for row in (found.total, *found.prefixes)] == [
        stored(*client.list("")),
        stored(*client.list("/a/m/")),
        stored(client.get("/a/a"), client.get("/a/z")),
    ]
    assert (found.most_changed[0].key, found.largest[0].key) == (b"b", b"/a/z")


def test_space_accounts_for_history_and_the_whole_file(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    fill(client, {b"/big/%d" % n: bytes(994) for n in range(10)} | {b"/gone/a": bytes(20_000)})
    client.compact(client.put("/jobs/a", bytes(993)).revision, physical=True)
    gone = stored(client.get("/gone/a"), KeyValue(b"/gone/a", b"", 0, 0, 0, 0)) + 1  # with its tombstone
    client.delete("/gone/a")
    replaced = 0
    for _ in range(99):
        replaced += stored(client.get("/jobs/a"))
        client.put("/jobs/a", bytes(993))

    def measured(prefix: bytes = b"") -> explore.Space:
        return finish(explore.space(client, prefix, history="latest"))

    until(lambda: measured().database.other > 0, "the member has committed the writes to its file", 60)
    found = measured()
    rows = [(row.prefix, row.size, row.history) for row in found.prefixes]
    assert rows == [
        (b"/jobs/", stored(client.get("/jobs/a")), replaced),
        (b"/gone/", 0, gone),
        (b"/big/", stored(*client.list("/big/")), 0),
    ]
    assert found.most_history[0] == explore.KeyHistory(b"/jobs/a", replaced)
    file = found.database
    assert found.total.taken + file.tombstones + file.leases + file.other + file.free == file.size
    assert (found.replayed.is_whole, found.database.quota) == (True, 2 << 30)
    assert measured(b"/gone/").total.history == gone

    monkeypatch.setattr("pyetcd.explore.replay.REVISIONS_MAX", 10)
    estimate = measured()
    assert (estimate.replayed.is_whole, estimate.total.history) == (
        False,
        100 * stored(client.get("/jobs/a")),
    )
    assert finish(explore.space(client, history="all")).prefixes == found.prefixes


@pytest.fixture
def impatient_replay(monkeypatch: pytest.MonkeyPatch) -> None:
    """Every silence of a watch outlasts the client's timeout."""
    monkeypatch.setattr(replay, "SILENCE_SECONDS", 0)
    monkeypatch.setattr(replay, "Deadline", lambda _: Deadline(0))


@pytest.mark.usefixtures("impatient_replay")
def test_history_waits_for_a_large_revision_while_the_member_responds(client: Client) -> None:
    client.compact(fill(client, {b"/k/%04d" % number: b"" for number in range(5000)}))
    client.delete("/k/", prefix=True)
    assert finish(explore.space(client, history="latest")).total.history > 5000 * 2 * len("/k/0000")


@pytest.mark.usefixtures("impatient_replay")
def test_history_does_not_wait_for_a_member_that_has_gone(tmp_path: Path) -> None:
    with closing(Etcd(tmp_path)) as server, connect(server.client_url, timeout=5) as client:
        events = replay.events_between(client, b"k", None, 1, 100)
        next(events)
        server.close()
        with pytest.raises(Unavailable):
            list(events)


@pytest.mark.parametrize("read", [explore.moments, explore.deleted_keys])
def test_a_compaction_that_overtakes_a_reading_of_history_only_shortens_it(
    client: Client, monkeypatch: pytest.MonkeyPatch, read: Callable[..., explore.Work[explore.Moments]]
) -> None:
    fill(client, {b"a": b"", b"b": b""})
    compacted = client.delete("a").revision
    client.delete("b")
    pending, real = [compacted], replay.stretch

    def overtaken(*args: object, **options: object) -> explore.Stretch:
        chosen = real(*args, **options)
        while pending:
            client.compact(pending.pop())
        return chosen

    monkeypatch.setattr(replay, "stretch", overtaken)
    assert finish(read(client, b"")).replayed == explore.Stretch(compacted, compacted, compacted + 1)


def test_history_crosses_deletions_and_ends_at_the_compaction(client: Client) -> None:
    client.put("h", "0")
    first = client.put("h", "1").revision
    client.delete("h")
    client.put("h", "2")
    client.delete("h")
    client.compact(first)
    found = [(each.number - first, each.change, each.cut) for each in explore.history(client, b"h")]
    assert found == [(3, "delete", False), (2, "create", False), (1, "delete", False), (0, "put", True)]
    for count in range(4):
        assert len(list(explore.history(client, b"h", before=first + count))) == count


def test_a_semaphore_is_listed_with_all_its_holders(client: Client) -> None:
    for name in "abc":
        lease = client.leases.grant(600)
        client.put(f"pool/semaphore-2/{lease:x}", name, lease=lease)
    (queue,) = finish(explore.locks(client))
    assert (queue.name, queue.kind, queue.size, queue.waiting) == (b"pool", "semaphore", 2, 1)
    assert [kv.text for kv in (queue.holder, *queue.other_holders, *queue.waiters)] == ["a", "b", "c"]


def test_leases_locks_and_elections_are_listed(client: Client) -> None:
    one, two = sorted(client.leases.grant(600) for _ in range(2))
    client.put(f"job/{two:x}", "", lease=two)
    client.put(f"job/{one:x}", "", lease=one)
    client.put(f"boss/{one:x}", "ann", lease=one)
    client.put("service/1", "", lease=one)
    queues = [(q.name, q.kind, q.holder.lease, q.waiting) for q in finish(explore.locks(client))]
    assert queues == [(b"boss", "election", one, 0), (b"job", "lock", two, 1)]
    page = explore.leases(client, start=one, limit=1)
    assert ([(each.id, each.granted_ttl, each.key_count) for each in page.leases], page.next) == (
        [(one, 600, 3)],
        two,
    )


@pytest.fixture
def root(server: Etcd, client: Client) -> Iterator[Client]:
    fill(client, dict.fromkeys([b"a/1", b"a/2", b"b/1", b"b/2", b"c/1", b"z"], b""))
    for name in ("root", "ann"):
        client.auth.add_user(name, "secret")
        client.auth.add_role(name)
        client.auth.grant_role(name, name)
    client.auth.grant_permission("ann", "read", "a/", prefix=True)
    client.auth.grant_permission("ann", "readwrite", "a/2")
    client.auth.grant_permission("ann", "read", "b/2")
    client.auth.grant_permission("ann", "write", "c/", prefix=True)
    client.auth.grant_permission("ann", "read", "y", end=b"\0")
    assert explore.rights(client).is_root
    client.auth.enable()
    with connect(server.client_url, user="root", password="secret", timeout=60) as connected:
        yield connected
        connected.auth.disable()


def test_a_restricted_user_sees_the_readable_ranges(server: Etcd, root: Client) -> None:
    with connect(server.client_url, user="ann", password="secret", timeout=60) as ann:
        assert listed(ann, b"", b"/") == [(b"a/", 2), (b"b/", 1), (b"z", 1)]
        assert [explore.list_keys(ann, prefix).restricted for prefix in (b"", b"a/")] == [True, False]
        assert [grant.prefix for grant in explore.rights(ann).grants] == [b"a/", None, None, b"c/", None]
        with pytest.raises(PermissionDenied):
            explore.list_keys(ann, b"c/")
        with pytest.raises(explore.Refused, match="only a part"):
            finish(explore.plan_revert(ann, b"b/", 1))
    accounts = explore.accounts(root)
    assert accounts.who_may(b"c/1")[0] == explore.Access("ann", False, True, ["ann"])
    assert accounts.who_may(b"b/1") == [explore.Access("root", True, True, ["root"])]


@pytest.fixture
def patient_monitor(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each overview waits for its own sample."""
    for limit in "WAIT_SECONDS", "REQUEST_SECONDS", "SILENCE_SECONDS":
        monkeypatch.setattr(f"pyetcd.explore.observing.observer.{limit}", 60)


@pytest.mark.usefixtures("patient_monitor")
def test_the_overview_has_sizes_and_rates(client: Client) -> None:
    with closing(explore.Monitor(client)) as monitor:
        until(lambda: bool(client.put("a", "") and monitor.overview().puts_per_second), "puts count", 60)
        overview = monitor.overview()
    [member] = overview.members
    assert (member.id, member.name, member.role) == (overview.leader, "default", "leader")
    assert member.db_size >= member.db_size_in_use > 0


@pytest.mark.usefixtures("patient_monitor")
def test_the_rate_of_reads_leaves_out_the_monitors_own(client: Client) -> None:
    with closing(explore.Monitor(client)) as monitor:
        assert [monitor.overview().reads_per_second for _ in range(3)] == [None, 0, 0]
        client.get("a")
        assert monitor.overview().reads_per_second > 0


@pytest.mark.usefixtures("patient_monitor")
def test_asking_for_an_archives_state_counts_as_no_read(tmp_path: Path) -> None:
    with (
        closing(Etcd(tmp_path, archive=tmp_path / "archive")) as server,
        connect(server.client_url, timeout=60) as client,
        closing(explore.Monitor(client)) as monitor,
    ):
        monitor.overview()
        assert '"archive"' in fetch(f"{server.client_url}/health?verbose", None, 60)
        assert monitor.overview().reads_per_second == 0


def test_the_overview_finds_all_members_and_outlives_one(tmp_path: Path) -> None:
    with Cluster(tmp_path, [OURS] * 3) as cluster:
        asked, _, killed = cluster.members
        with connect(asked.client_url, timeout=600) as client, closing(explore.Monitor(client)) as monitor:

            def roles() -> list[str]:
                with suppress(Unavailable):  # the test machine may stall
                    return sorted(member.role for member in monitor.overview().members)
                return []

            until(lambda: roles() == ["follower", "follower", "leader"], "all respond", 60)
            id = cluster.id_of(killed)
            assert monitor.client_of(id).maintenance.status().member_id == id
            killed.kill()
            until(lambda: roles() == ["follower", "leader", "unreachable"], "one is missed", 60)


def test_a_member_does_not_lag_because_another_was_sampled_later(tmp_path: Path) -> None:
    with (
        Cluster(tmp_path, [OURS] * 2, unsafe_no_fsync=True) as cluster,
        connect(cluster.members[0].client_url, timeout=60) as client,
        closing(explore.Monitor(client)) as monitor,
    ):
        early, _ = monitor.watch(0).members
        for _ in range(50):
            client.put("k", "")
        observed = monitor.watch(0)
    _, late = observed.members
    assert late.status.raft_index >= early.status.raft_applied_index + 49
    overview = overview_of(replace(observed, members=(early, replace(late, first=early.first))))
    assert [member.raft_lag for member in overview.members] == [0, 0]


def test_the_example_in_the_docs_runs(server: Etcd) -> None:
    page = (Path(__file__).parents[2] / "docs" / "explore.md").read_text()
    [example] = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
    exec(example.replace("127.0.0.1:2379", server.client_url), {})


def test_space_counts_the_tombstones_of_a_large_database_that_has_later_revisions(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyetcd.explore.replay.BYTES_MAX", 1)  # so that this database counts as large
    fill(client, {b"/seen/%099d" % number: b"" for number in range(100)})
    client.compact(client.delete("/seen/", prefix=True).revision, physical=True)
    for value in "123":
        client.put("later", value)
    found = finish(explore.space(client, history="latest"))
    assert (found.replayed.is_whole, found.database.tombstones > 100 * 105) == (False, True)
