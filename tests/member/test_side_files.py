"""Our files in `member` count only beside the log and the database that they were written for."""

from __future__ import annotations

import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from pyetcd.cli.etcdutl.new_member import new_member
from pyetcd.cli.etcdutl.restore import Restoration, Wanted
from pyetcd.member.peer.protocol import INCARNATION
from pyetcd.store.cluster.datadir import DataDir, Forgotten
from pyetcd.store.cluster.identity import DataOwner, write_identity
from pyetcd.store.cluster.incarnation import ADOPTED, Incarnation
from pyetcd.store.cluster.side_files import bar_mark, condemn_database
from pyetcd.store.storage.bolt import Database
from tests.member.member_seams import InPlace, UnsyncedFiles
from tests.member.virtual_time import run
from tests.member.whole_members import configured, put, serving
from tests.store.storage.bolt_disk import change

FILES = UnsyncedFiles()
STALE = Incarnation(ADOPTED)


def serve(place: DataDir, **settings: object) -> DataOwner:
    async def work() -> DataOwner:
        async with serving(configured(Path(place.path), **settings), FILES, InPlace()) as member:
            await put(member, b"key", b"value")
            member.incarnation_guard.record()
            return member.incarnation_guard.identity

    return run(work())


@pytest.fixture
def place(tmp_path: Path) -> DataDir:
    place = DataDir(str(tmp_path / "data"))
    write_identity(FILES, place, serve(place)._replace(incarnation=STALE))
    return place


def replace_snap_and_wal(place: DataDir) -> None:
    """Put in a restore that has served without a mark in its log, as under Go etcd."""
    other, config = DataDir(f"{place.path}.restored"), configured(Path(place.path))
    url = config.initial_advertise_peer_urls[0].text
    new = new_member(config.name, url, config.initial_cluster, config.initial_cluster_token)
    Restoration(FILES, Wanted(place.database, other.path, other.wal, True, 0, 0), new).run()
    serve(other, unsafe_no_fsync=True)
    for old, restored in ((place.snap, other.snap), (place.wal, other.wal)):
        shutil.rmtree(old)
        shutil.move(restored, old)


@pytest.mark.parametrize("name", ["forgotten", "doubted", "unanswered", "restored-from"])
def test_no_side_file_counts_beside_another_log(place: DataDir, name: str) -> None:
    Path(place.member, name).write_text("7 about the former log")
    replace_snap_and_wal(place)
    assert serve(place).incarnation != STALE
    assert not Path(place.member, name).exists()


def test_the_identity_of_an_earlier_version_counts_only_beside_a_log_of_ours(place: DataDir) -> None:
    earlier = serve(place)._replace(log="")
    write_identity(FILES, place, earlier)
    assert serve(place).incarnation == STALE
    write_identity(FILES, place, earlier)
    replace_snap_and_wal(place)
    assert serve(place).incarnation != STALE


def test_a_member_without_log_and_database_begins_anew(place: DataDir) -> None:
    Path(place.doubted).write_text("7 about the former log")
    shutil.rmtree(place.snap)
    shutil.rmtree(place.wal)
    serve(place)
    assert serve(place).incarnation != STALE


def test_a_marker_counts_in_a_copy_of_the_directory(place: DataDir) -> None:
    Path(place.forgotten).write_text("lost entries")
    with pytest.raises(Forgotten, match="lost entries"):
        serve(DataDir(shutil.copytree(place.path, f"{place.path}.copy")))


def test_a_marker_counts_beside_a_damaged_or_lost_log(place: DataDir) -> None:
    Path(place.forgotten).write_text("lost entries")
    [segment] = Path(place.wal).glob("*.wal")
    segment.write_bytes(b"garbage" * 100)
    assert bar_mark(FILES, place).why == "lost entries"
    segment.unlink()
    assert bar_mark(FILES, place).why == "lost entries"


def test_a_database_that_differed_is_refused_until_it_is_replaced(place: DataDir) -> None:
    sound = Path(place.database).read_bytes()
    serve(place)
    condemn_database(FILES, place, "it differs")
    for _ in range(2):
        with pytest.raises(Forgotten, match="it differs"):
            serve(place)
    Path(place.database).write_bytes(sound)
    serve(place)
    assert not Path(place.forgotten).exists()


@pytest.mark.parametrize("ending", ["stopped", "killed"])
def test_a_member_that_gave_way_starts_once_another_program_has_written_its_database(
    tmp_path: Path, ending: str
) -> None:
    """Go etcd ignores the marker, continues the same log, and may take writes."""
    stopped = tmp_path / "stopped"

    async def give_way() -> None:
        async with serving(configured(stopped), FILES, InPlace(), failures=[]) as member:
            await member.publish()
            member.incarnation_guard.record()
            headers = [("x-server-from", "7"), (INCARNATION.lower(), STALE.text)]
            member.incarnation_guard.refusal(SimpleNamespace(headers=headers))
            shutil.copytree(stopped, tmp_path / "killed")

    run(give_way())
    for _ in range(2):
        with pytest.raises(Forgotten, match="gives way"):
            serve(DataDir(str(stopped)))
    place = DataDir(str(tmp_path / ending))
    database = Database.open(FILES, place.database)
    change(database, {b"other": {b"key": b"value"}})
    database.close()
    serve(place)
