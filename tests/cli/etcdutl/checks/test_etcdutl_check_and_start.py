"""A start, the autopilot and `check` treat each state as its row says, whichever release wrote it."""

from __future__ import annotations

import asyncio
import json
import random
import shutil
import zlib
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import pytest

from pyetcd.cli.etcdutl.checks.members import FOREIGN
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.bootstrap.amnesia import Amnesia
from pyetcd.member.bootstrap.checks import CannotOpen
from pyetcd.member.bootstrap.joining import find_cluster
from pyetcd.member.integrity.corruption import Inconsistent
from pyetcd.server.autopilot.logbook import Logbook
from pyetcd.server.autopilot.rejoining import Rejoining
from pyetcd.server.refusals import REFUSALS, log_fields
from pyetcd.server.registry import EtcdRegistry
from pyetcd.store.cluster import side_files
from pyetcd.store.cluster.bootstrap import BadCluster
from pyetcd.store.cluster.datadir import DataDir
from pyetcd.store.cluster.identity import read_identity
from pyetcd.store.cluster.members import new_member, to_json
from pyetcd.store.cluster.standing.errors import standing_of
from pyetcd.store.cluster.standing.table import TABLE, Healing, Standing, remedy
from tests.cli.etcdutl.utl_runner import Utl
from tests.member.member_seams import InPlace, Network, UnsyncedFiles
from tests.member.peer.fake_calls import says, silent
from tests.member.virtual_time import run
from tests.member.whole_members import config_of, opened, put, running, until, voting

FILES = UnsyncedFiles()
RELEASES = ["559b078", "1eedfd3", "1afb54e", "e14409d", "ff8beae", "d7e0118"]  # 0.1.0 to 0.4.0

# What those releases wrote. The first had no markers. SUM stands for the checksum of the test's database.
UNANSWERED = b"no other member has answered yet\n"
DOUBTED = (
    b"7 the leader of term 7, 2b, says that this member has acknowledged entry 99, but this member's log "
    b"ends with entry 9\n"
)
FIRST_NEW_LOG = (
    b"member 1a has lost what it had acknowledged: the cluster knows it as one that has served, and its log "
    b"has only begun. It must neither vote nor serve, since a leader without that could be elected. Remove "
    b"it from the cluster (etcdctl member remove 1a), empty /old, and add it again (etcdctl member add)\n"
)
NEW_LOG = (
    b"member 1a has lost what it had acknowledged: the cluster says that it has run before, but its log is "
    b"new. It must neither vote nor serve, since it could help to elect a leader that lacks committed "
    b"writes\n"
)
LOST = NEW_LOG.replace(b"the cluster says that it has run before, but its log is new", DOUBTED[2:-1])
CUT_SHORT = b"a start with --force-new-cluster was interrupted, and may have changed the log\n"
GIVEN_UP = b"its data differs from that of the majority\n"
DIFFERED = (
    b"1a found data inconsistency with peers: a quorum agrees on other data; checksum of that database's "
    b"head: SUM\n"
)
CONFLICT = (
    "this member's cluster was founded empty (1-a), but member 2b belongs to one with the same token that "
    "was founded empty (1-b)"
)
GAVE_WAY = (
    f"this member has taken no write, and gives way to one that has data: {CONFLICT}. If the members with "
    "data have no quorum, restart one of them once with --force-new-cluster. The autopilot does the rest. "
    "Without it, move /old aside and add this member to their cluster; checksum of that database's head: "
    "SUM\n"
).encode()


class Written(NamedTuple):
    """A marker in one of the `directories`, as these releases wrote it."""

    standing: Standing
    releases: list[str]
    directory: str
    name: str = ""
    text: bytes = b""


WRITTEN = {
    "served": Written(Standing.SOUND, RELEASES, "three"),
    "founded": Written(Standing.SOUND, RELEASES, "founder"),
    "unanswered": Written(Standing.UNCONFIRMED, RELEASES[1:], "founder", "unanswered", UNANSWERED),
    "doubted": Written(Standing.SUSPECT, RELEASES[2:], "three", "doubted", DOUBTED),
    "torn doubted": Written(Standing.SUSPECT, RELEASES[2:], "three", "doubted"),
    "doubted alone": Written(Standing.SUSPECT_ALONE, RELEASES[2:], "one", "doubted", DOUBTED),
    "first new log": Written(Standing.WIPED, RELEASES[1:2], "founder", "forgotten", FIRST_NEW_LOG),
    "new log": Written(Standing.WIPED, RELEASES[2:], "founder", "forgotten", NEW_LOG),
    "lost": Written(Standing.BARRED, RELEASES[2:], "three", "forgotten", LOST),
    "torn forgotten": Written(Standing.BARRED, RELEASES[1:], "three", "forgotten"),
    "cut short": Written(Standing.BARRED, RELEASES[2:], "three", "forgotten", CUT_SHORT),
    "given up": Written(Standing.BARRED, RELEASES[2:], "three", "forgotten", GIVEN_UP),
    "differed": Written(Standing.BARRED, RELEASES[4:], "three", "forgotten", DIFFERED),
    "gave way": Written(Standing.GAVE_WAY, RELEASES[4:], "founder", "forgotten", GAVE_WAY),
}


def new_amnesia(place: DataDir, id: int, is_restored: bool = False) -> Amnesia:
    return Amnesia(FILES, place, id, True, is_restored, stored_term=0, stored_index=0)


# A running member learns these from its peers. Each has the state that its stop leaves in the directory.
LEARNED: dict[Standing, tuple[Callable[[DataDir], BaseException | None], Standing]] = {
    Standing.DIFFERENT: (lambda place: Inconsistent("it differs"), Standing.BARRED),
    Standing.GAVE_WAY: (lambda place: side_files.GaveWay("it is empty", place), Standing.GAVE_WAY),
    Standing.FALSE_FOUNDER: (lambda place: new_amnesia(place, 1).founded_beside(2), Standing.SOUND),
    Standing.OTHER_INCARNATION: (
        lambda place: new_amnesia(place, 1, is_restored=True).on_peer_answer(has_served=True),
        Standing.SOUND,
    ),
}


async def serve(directory: Path, count: int) -> None:
    async with voting(directory, count) as voters:
        for member in voters:
            member.incarnation_guard.record()
            await member.publish()
        await put(voters.members[0], b"key", b"value")


@pytest.fixture(scope="module")
def directories(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A founder that has met nobody, and clusters of `one` and `three`, the latter also when `younger`."""
    top = tmp_path_factory.mktemp("directories")

    async def found() -> None:
        async with running(Network(), config_of(0, 3, top / "founder"), FILES) as member:
            member.incarnation_guard.record()
            await until(lambda: len(member.cluster.members) == 3)

    run(found())
    run(serve(top / "one", 1))
    run(serve(top / "three", 3))
    shutil.copytree(top / "three", top / "younger")
    run(serve(top / "three", 3))
    return top


def copy(directories: Path, name: str, to: Path, release: str = RELEASES[-1]) -> ServerConfig:
    """Copy a first member's directory, with the `identity` that the release would have left there."""
    config = config_of(0, 1 if name == "one" else 3, to)
    place = DataDir(str(shutil.copytree(directories / name / "0", config.data_dir)))
    own = read_identity(FILES, place)
    assert own is not None
    if release in RELEASES[:3]:
        Path(place.identity).unlink()
    elif release == RELEASES[3]:
        ids = f'"memberID": {own.member_id}, "clusterID": {own.cluster_id}'
        text = f'{{{ids}, "incarnation": "{own.incarnation.text}", "forcedOut": []}}'.encode()
        Path(place.identity).write_bytes(b"%08x %s\n" % (zlib.crc32(text), text))
    return config


def with_sum(text: bytes, place: DataDir) -> bytes:
    return text.replace(b"SUM", b"%08x" % zlib.crc32(Path(place.database).read_bytes()[: 128 << 10]))


def checked(utl: Utl, config: ServerConfig) -> list[str]:
    """Return the advice for each damage that `check` finds."""
    ran = utl("check", "--data-dir", config.data_dir, "-w", "json")
    advice = [each["advice"] for each in json.loads(ran.out)["findings"] if each["level"] == "damage"]
    assert ran.code == bool(advice)
    return advice


async def start(config: ServerConfig) -> bool:
    """Open the directory while no peer answers, and return whether the member would vote."""
    beginning = await find_cluster(config, FILES, silent(), InPlace(), EtcdRegistry)
    parts = opened(config, FILES, beginning=beginning)
    parts.backend.discard()
    parts.wal.close()
    return not parts.amnesia.is_in_doubt


def is_healed(config: ServerConfig, error: BaseException) -> bool:
    with_peers = replace(config, initial_cluster=config_of(0, 3, Path()).initial_cluster)
    return Rejoining(with_peers, FILES, Logbook(float, float, ()), float, random.Random(1)).takes(error)


def assert_all_agree(utl: Utl, config: ServerConfig, standing: Standing) -> None:
    row, advice = TABLE[standing], remedy(standing, config.data_dir)
    found = checked(utl, config)
    if standing in (Standing.SOUND, Standing.UNCONFIRMED):
        assert row.starts
        assert not found
    else:
        assert [advice in each for each in found] == [True], found
    if row.starts:
        assert asyncio.run(start(config)) == row.votes
        return
    with pytest.raises(REFUSALS) as refused:
        asyncio.run(start(config))
    said = " ".join(map(str, log_fields(refused.value).values()))
    assert said.count(advice) == 1
    assert is_healed(config, refused.value) == (row.healing is not Healing.NEVER)


def test_these_tests_take_every_state() -> None:
    others = {Standing.DAMAGED}
    assert {each.standing for each in WRITTEN.values()} | LEARNED.keys() | others == set(Standing)


@pytest.mark.parametrize(("case", "release"), [(case, each) for case in WRITTEN for each in WRITTEN[case][1]])
def test_a_releases_marker(utl: Utl, directories: Path, tmp_path: Path, case: str, release: str) -> None:
    written = WRITTEN[case]
    config = copy(directories, written.directory, tmp_path, release)
    place = DataDir(config.data_dir)
    if written.name:
        Path(place.member, written.name).write_bytes(with_sum(written.text, place))
    assert_all_agree(utl, config, written.standing)


@pytest.mark.parametrize("release", RELEASES)
def test_a_rolled_back_log(utl: Utl, directories: Path, tmp_path: Path, release: str) -> None:
    config = copy(directories, "three", tmp_path, release)
    place = DataDir(config.data_dir)
    shutil.rmtree(place.wal)
    shutil.copytree(directories / "younger/0/member/wal", place.wal)
    assert_all_agree(utl, config, Standing.DAMAGED)
    Path(f"{place.database}.sum").unlink()  # as after a crash of Go etcd
    assert_all_agree(utl, config, Standing.SOUND)


def test_another_clusters_database(utl: Utl, directories: Path, tmp_path: Path) -> None:
    """The log still has the entry that added its member, and the database is past that index."""
    config = config_of(1, 3, tmp_path)
    place = DataDir(str(shutil.copytree(directories / "three/1", config.data_dir)))
    shutil.rmtree(place.snap)
    shutil.copytree(directories / "one/0/member/snap", place.snap)
    assert checked(utl, config) == [FOREIGN]
    with pytest.raises(CannotOpen, match="does not belong to the log"):
        asyncio.run(start(config))


def test_a_wiped_member(utl: Utl, directories: Path, tmp_path: Path) -> None:
    config = copy(directories, "three", tmp_path)
    place = DataDir(config.data_dir)
    shutil.rmtree(place.wal)
    Path(place.database).unlink()
    urls = [url.text for url in config.initial_advertise_peer_urls]
    own = new_member(config.name, urls, config.initial_cluster_token).with_attributes("m0", ["http://m0"])
    peers = says(200, b"[%s]" % to_json(own), ("x-etcd-cluster-id", "c1"))
    assert checked(utl, config)
    with pytest.raises(BadCluster) as refused:
        asyncio.run(find_cluster(config, FILES, peers, InPlace(), EtcdRegistry))
    assert remedy(Standing.WIPED, member=own.hex_id) in str(refused.value)


@pytest.mark.parametrize("standing", LEARNED)
def test_what_a_stop_leaves(utl: Utl, directories: Path, tmp_path: Path, standing: Standing) -> None:
    config = copy(directories, "three", tmp_path)
    make_error, left = LEARNED[standing]
    error = make_error(DataDir(config.data_dir))
    assert error is not None
    assert standing_of(error) is standing
    assert remedy(standing, config.data_dir) in " ".join(map(str, log_fields(error).values()))
    assert is_healed(config, error) == (TABLE[standing].healing is not Healing.NEVER)

    async def fail() -> None:
        async with running(Network(), config, FILES, failures=[]) as member:
            member._abort(error)

    run(fail())
    assert_all_agree(utl, config, left)


def test_the_markers_keep_their_bytes_when_the_advice_is_reworded(
    directories: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for standing, row in TABLE.items():
        monkeypatch.setitem(TABLE, standing, row._replace(remedy="Reworded"))
    place = DataDir(copy(directories, "founder", tmp_path).data_dir)
    error = side_files.GaveWay(CONFLICT, DataDir("/old"))
    error.args = ("Reworded",)
    side_files.condemn_database(FILES, place, side_files.text_to_store(error))
    assert Path(place.forgotten).read_bytes() == with_sum(GAVE_WAY, place)
    side_files.mark_unanswered(FILES, place)
    assert Path(place.unanswered).read_bytes() == UNANSWERED
    side_files.mark_doubted(FILES, place, 7, DOUBTED[2:-1].decode())
    assert Path(place.doubted).read_bytes() == DOUBTED
    new_amnesia(place, 0x1A).on_peer_answer(has_served=True)
    assert Path(place.forgotten).read_bytes() == NEW_LOG
