"""An undo takes back exactly its revisions, and names what it leaves out."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import ExitStack, closing
from itertools import pairwise
from pathlib import Path
from random import Random
from typing import NamedTuple

import pytest

from pyetcd import explore
from pyetcd.cli.etcdctl.extensions.archive_source import key_values
from pyetcd.client import txn
from pyetcd.client.blocking.client import Client, connect
from pyetcd.client.results import KeyValue
from pyetcd.explore import finish, undoing
from pyetcd.explore.undoing import Follow, parse_revisions, revisions_text
from pyetcd.server.archive.catalog import read_catalogs
from pyetcd.server.archive.history import replay_changes
from pyetcd.server.archive.objects import open_objects
from pyetcd.server.archive.skimming import Changes
from pyetcd.store.mvcc.store import Store
from tests.cli.etcdctl.ctl_runner import Etcdctl
from tests.clusters.cluster import until
from tests.explore.explore_data import contents, fill
from tests.interop.servers import Etcd
from tests.server.archive.archive_tools import archived

KEYS = [b"/%b/%d" % (folder, number) for folder in (b"a", b"b") for number in range(4)]
type State = dict[bytes, tuple[bytes, int]]  # each key's value and lease


def undone(client: Client, *revisions: int) -> explore.RevertPlan:
    plan = finish(explore.plan_undo(client, revisions))
    finish(explore.write_revert(client, plan))
    return plan


def test_keys_that_have_changed_since_stay_and_are_named(client: Client) -> None:
    fill(client, dict.fromkeys([b"db/host", b"db/port", b"db/gone", b"db/same"], b"old"))
    mistake = client.delete("db/", prefix=True).revision
    anew = fill(client, {b"db/host": b"new", b"db/replica": b"new", b"db/gone": b"new", b"db/same": b"old"})
    gone = client.delete("db/gone").revision
    left = [(b"db/gone", gone, None), (b"db/host", anew, b"new")]
    assert undone(client, mistake).left == left
    assert contents(client) == {
        b"db/host": b"new",
        b"db/port": b"old",
        b"db/replica": b"new",
        b"db/same": b"old",
    }
    again = undone(client, mistake)
    assert (again.changes, again.left) == ([], left)


def test_the_plan_of_one_large_deletion_shows_progress_by_keys(client: Client) -> None:
    fill(client, {b"k%04d" % number: b"" for number in range(2500)})
    steps = list(explore.plan_undo(client, [client.delete("k", prefix=True).revision]))
    assert (steps[0].done, steps[0].total >= 2500, steps[-1].done) == (0, True, steps[-1].total)
    assert all(0 <= later.done - step.done <= 1001 for step, later in pairwise(steps))


def test_an_undo_refuses_revisions_that_it_cannot_have_meant(client: Client) -> None:
    first, last = client.put("a", "1").revision, client.put("a", "2").revision
    client.compact(first)
    for revision, prefix, cause in (
        (last + 1, b"", "future"),
        (first, b"", "compacted"),
        (last, b"b", "no key"),
    ):
        with pytest.raises(explore.Refused, match=cause):
            finish(explore.plan_undo(client, [revision], prefix))


def test_a_compaction_that_takes_the_old_value_does_not_make_a_change_look_like_a_creation(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    client.put("a", "1")
    mistake, replay = client.put("a", "2").revision, undoing.replay

    def overtaken(*arguments: object, **options: object) -> object:
        client.compact(mistake)
        return replay(*arguments, **options)

    monkeypatch.setattr(undoing, "replay", overtaken)
    with pytest.raises(explore.RevisionGone):
        undone(client, mistake)


def test_revisions_and_their_ranges_are_read_and_written() -> None:
    assert revisions_text(parse_revisions("9 3-5  6 12-12")) == "3-6 9 12"
    for text in "", "0", "5-3", "x", "1-", "٣", "1-99999999999":
        with pytest.raises(explore.Refused):
            parse_revisions(text)


def test_only_a_loop_of_one_author_is_one_moment(client: Client) -> None:
    keys = [b"k%02d" % number for number in range(30)]
    client.compact(fill(client, dict.fromkeys([*keys, "/Анна".encode(), "/Борис".encode()], b"")))
    first = client.delete("k0", prefix=True).revision
    for key in keys[10:]:
        client.delete(key)
    client.delete("/", prefix=True)
    found = finish(explore.moments(client, b"", deleter=lambda _, key: "ann" if key == b"k15" else "bob"))
    assert [
        (revisions_text(each - first for each in moment.revisions), moment.keys) for moment in found.latest
    ] == [
        ("21", b"/"),
        ("1-5 7-20", b"k"),
        ("6", b"k15"),
        ("0", b"k0"),
    ]


def test_a_busy_folder_does_not_hide_the_moments_of_others(client: Client) -> None:
    client.compact(client.put("quiet/a", "").revision)
    client.delete("quiet/a")
    for _ in range(110):
        client.put("busy/beat", "")
    assert finish(explore.moments(client, b"")).latest[-1].keys == b"quiet/a"


class Team(NamedTuple):
    """A member with an archive. ann may read and write only /a/, and bob all keys."""

    url: str
    archive: Path
    root: Client
    ann: Client
    bob: Client

    def ctl(self, user: str = "root") -> Etcdctl:
        return Etcdctl(self.url, {"ETCDCTL_COMMAND_TIMEOUT": "50s", "ETCDCTL_USER": f"{user}:secret"})

    def archived_changes(self, prefix: bytes, revisions: range, follow: Follow) -> None:
        def note(store: Store, changes: Changes) -> None:
            for key in changes.deleted + changes.put:

                def at(revision: int, key: bytes = key) -> KeyValue | None:
                    return next(key_values(filter(None, [store.record_at(key, revision)])), None)

                follow(changes.moment.revision, key, at)

        def has_all() -> bool:
            catalogs[:] = read_catalogs(open_objects(str(self.archive)))
            return catalogs[0].windows()[-1].end.revision >= revisions[-1]

        catalogs = []
        until(has_all, "all is archived")
        replay_changes(catalogs[0], prefix, revisions, note, lambda done, total: None)


@pytest.fixture(scope="module")
def shared_team(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Team]:
    path = tmp_path_factory.mktemp("team")
    flags = {
        "archive": path / "archive",
        "archive_interval": "100ms",
        "bcrypt_cost": 4,
        "unsafe_no_fsync": True,
    }
    with closing(Etcd(path, **flags)) as etcd, ExitStack() as stack:
        archived(etcd.client_url)
        prefixes = {"root": "", "ann": "/a/", "bob": ""}
        with connect(etcd.client_url, timeout=60) as client:
            for user, prefix in prefixes.items():
                client.auth.add_user(user, "secret")
                client.auth.add_role(user)
                client.auth.grant_role(user, user)
                client.auth.grant_permission(user, "readwrite", prefix, prefix=True)
            client.auth.enable()
        clients = [connect(etcd.client_url, user=user, password="secret", timeout=60) for user in prefixes]
        yield Team(etcd.client_url, path / "archive", *map(stack.enter_context, clients))


@pytest.fixture
def team(shared_team: Team) -> Team:
    shared_team.root.delete("", prefix=True)
    return shared_team


class Model:
    """Keeps every state whole, and undoes one revision after the other, newest first."""

    def __init__(self, revision: int) -> None:
        self.states: dict[int, State] = {revision: {}}
        self.touched: dict[int, set[bytes]] = {}
        self.leases = {0}

    @property
    def now(self) -> State:
        return self.states[max(self.states)]

    def write(self, puts: State, deleted: list[bytes]) -> None:
        revision, touched = max(self.states) + 1, puts.keys() | (self.now.keys() & deleted)
        if touched:
            self.states[revision] = {key: kv for key, kv in self.now.items() if key not in deleted} | puts
            self.touched[revision] = touched

    def undo(self, chosen: list[int], prefix: bytes) -> set[bytes]:
        """Return the keys that cannot go back, because of a later change or an ended lease."""
        wanted: dict[bytes, tuple[bytes, int] | None] = {}
        blocked, kept_back = set(), set()
        for revision in sorted(self.touched, reverse=True):
            for key in (each for each in self.touched[revision] if each.startswith(prefix)):
                if revision not in chosen:
                    blocked.add(key)
                elif key not in blocked:
                    wanted[key] = self.states[revision - 1].get(key)
                elif key not in wanted:
                    kept_back.add(key)
        ended = {key for key, kv in wanted.items() if kv and kv[1] not in self.leases}
        changes = {key: kv for key, kv in wanted.items() if key not in ended and kv != self.now.get(key)}
        self.write(
            {key: kv for key, kv in changes.items() if kv}, [key for key in changes if not changes[key]]
        )
        return kept_back | ended


def write_at_random(team: Team, model: Model, chance: Random) -> None:
    client, keys = chance.choice([(team.ann, KEYS[:4]), (team.bob, KEYS), (team.root, KEYS)])
    (key, other), value = chance.sample(keys, 2), chance.randbytes(8)
    lease = 0 if client is team.ann else chance.choice(sorted(model.leases))  # ann may not share a lease
    match chance.choice(["put", "put", "put", "delete", "prefix", "txn", "txn", "lease"]):
        case "put":
            client.put(key, value, lease=lease)
            model.write({key: (value, lease)}, [])
        case "delete":
            client.delete(key)
            model.write({}, [key])
        case "prefix":
            client.delete(key[:3], prefix=True)
            model.write({}, [each for each in KEYS if each[:3] == key[:3]])
        case "txn":
            client.txn(txn.when().then(txn.put(key, value), txn.delete(other)))
            model.write({key: (value, 0)}, [other])
        case _ if lease:
            team.root.leases.revoke(lease)
            model.leases.remove(lease)
            model.write({}, [each for each, kv in model.now.items() if kv[1] == lease])
        case _:
            model.leases.add(team.root.leases.grant(600))


@pytest.mark.parametrize("seed", range(2))
def test_random_undos_agree_with_a_plain_model(team: Team, seed: int) -> None:
    chance, model = Random(seed), Model(team.root.range("any").revision)
    sources, named = set(), 0
    for turn in range(25):
        for _ in range(8):
            write_at_random(team, model, chance)
        if turn % 5 == 4:
            team.root.compact(max(model.states) - chance.randrange(3))
        recent = sorted(model.touched)[-8:]
        chosen, prefix = (
            chance.sample(recent, chance.randint(1, min(3, len(recent)))),
            chance.choice([b"", b"/a/"]),
        )
        if any(key.startswith(prefix) for revision in chosen for key in model.touched[revision]):
            before, plan = (
                model.now,
                finish(explore.plan_undo(team.bob, chosen, prefix, team.archived_changes)),
            )
            left_out, told = model.undo(chosen, prefix), {each.key for each in (*plan.left, *plan.expired)}
            assert not finish(explore.write_revert(team.bob, plan)).conflicts
            assert {kv.key: (kv.value, kv.lease) for kv in team.root.list("")} == model.now
            assert told <= left_out
            for key in left_out - told:  # it already is as it was before one of the revisions
                assert before.get(key) in [model.states[revision - 1].get(key) for revision in chosen]
            sources.add(plan.from_archive)
            named += len(told)
    assert (sources, named > 5) == ({False, True}, True)


def test_the_command_undoes_a_compacted_deletion_and_names_who_has_written_since(team: Team) -> None:
    fill(team.ann, dict.fromkeys([b"/a/host", b"/a/port"], b"old"))
    team.bob.put("/b/secret", "old")
    mistake = team.bob.delete("/", prefix=True).revision
    anew = team.ann.put("/a/host", "new").revision
    team.root.compact(anew)
    ran = team.ctl("ann")("undo", str(mistake), "--dry-run", "-w", "json", f"--from={team.archive}")
    plan = json.loads(ran.out)
    assert (len(plan["changes"]), plan["written"], b"only the keys that you may read" in ran.err) == (
        1,
        0,
        True,
    )
    assert [(each["revision"], each["user"]) for each in plan["left"]] == [(anew, "ann")]
    assert b"tell only root where their archive is" in team.ctl("ann")("undo", str(mistake)).err
    ran = team.ctl()("undo", str(mistake), "--prefix=/a/")
    create, leave, done = ran.text.splitlines()
    assert (ran.code, create) == (0, "create /a/port")
    assert leave.startswith(f"leave  /a/host, changed since in revision {anew}, at ")
    assert leave.endswith("by ann (put)")
    assert done == f"Undid the changes of 1 key. To take this back, run: etcdctl undo {anew + 1}"
    assert contents(team.root) == {b"/a/host": b"new", b"/a/port": b"old"}


def test_a_services_key_that_looks_like_a_locks_is_named_and_returns_on_request(team: Team) -> None:
    lease = team.root.leases.grant(600)
    key = f"/svc/web/{lease:x}"
    team.root.put(key, "10.0.0.1", lease=lease)
    undo = "undo", str(team.bob.delete("/svc/", prefix=True).revision)
    assert team.ctl()(*undo).text.startswith(f"skip   {key} (it is named after its lease")
    team.ctl()(*undo, "--restore-locks")
    assert team.root.get(key).lease == lease


@pytest.mark.parametrize("has_new_lease", [False, True])
def test_a_key_that_has_only_lost_a_lease_which_has_ended_is_named_and_stays(
    team: Team, has_new_lease: bool
) -> None:
    old, new = team.root.leases.grant(600), team.root.leases.grant(600) if has_new_lease else 0
    team.root.put("/a/host", "same", lease=old)
    mistake = team.root.put("/a/host", "same", lease=new).revision
    team.root.leases.revoke(old)
    assert team.ctl()("undo", str(mistake), "--restore-expired").text.splitlines() == [
        "skip   /a/host (only its lease differs, and the former one has ended)",
        "Nothing to undo.",
    ]
    assert team.root.get("/a/host").mod_revision == mistake


def test_a_revert_of_one_key_spares_those_that_start_with_its_name(team: Team) -> None:
    good = team.root.put("/a/rollout", "good").revision
    team.ann.put("/a/rollout", "bad")
    team.ann.put("/a/rollout_eu", "good")
    team.ctl()("revert", "/a/rollout", "--one-key", f"--to-revision={good}", "--by-user=ann")
    assert contents(team.root) == {b"/a/rollout": b"good", b"/a/rollout_eu": b"good"}
    log = team.ctl()("archive", "log", "/a/rollout", "--by-user=ann").text
    assert [line.partition("  by ")[2] for line in log.splitlines()] == [
        "ann  put /a/rollout",
        "ann  put /a/rollout_eu",
    ]


def test_a_series_whose_users_nobody_tells_is_not_one_moment(team: Team) -> None:
    keys = [b"/a/%d" % number for number in range(12)]
    team.root.compact(fill(team.root, dict.fromkeys(keys, b"")))
    for key in keys:
        (team.ann if key == keys[0] else team.bob).delete(key)
    found = finish(explore.moments(team.root, b""))
    assert [len(each.revisions) for each in found.latest] == [1] * 12
    assert [(each.deleted, each.may_be_shared) for each in found.large_deletions] == [(12, True)]
