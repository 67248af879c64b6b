"""`defrag` shrinks the database and loses no data, even if it is interrupted."""

from __future__ import annotations

import errno
import fcntl
from pathlib import Path

import pytest

from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.defrag import PREFIX, defragment_now
from pyetcd.store.storage.files import OsFiles
from pyetcd.store.storage.schema import KEY, META, revision_key
from tests.cli.etcdutl.crash_files import Killed, StepFiles, steps_of
from tests.cli.etcdutl.utl_runner import Utl, content, make_database
from tests.support.direct_storage import close_now


@pytest.fixture
def database(tmp_path: Path) -> Path:
    """A database of which most was deleted again, with its checksums beside it."""
    path = tmp_path / "data/member/snap/db"
    rows = {revision_key(number): b"%d" % number * 200 for number in range(2, 1200)}
    make_database(path, {KEY: rows, META: {b"consistent_index": bytes(8)}, b"empty": {}})
    backend = Backend.open(OsFiles(), str(path), None)
    for key in list(rows)[:900]:
        backend.delete(KEY, key)
    backend.commit_now()
    backend.put(META, b"term", bytes(8))
    close_now(backend)
    return path


def defragment_at(database: Path, files: OsFiles) -> None:
    backend = Backend.open(files, str(database), None)
    try:
        defragment_now(files, backend)
    finally:
        backend.discard()


def test_defrag_keeps_all_data_in_a_smaller_file(utl: Utl, database: Path) -> None:
    before, size = content(database), database.stat().st_size
    ran = utl("defrag", "--data-dir", "data")
    assert (ran.code, ran.out) == (0, "")
    assert content(database) == before
    assert database.stat().st_size < size // 2
    assert sorted(each.name for each in database.parent.iterdir()) == ["db", "db.sum"]
    first, last = ran.told
    assert first.startswith('info defragmenting {"path": "data/member/snap/db", "current-db-size-bytes": ')
    assert last.startswith('info finished defragmenting directory {"path": "data/member/snap/db", ')
    assert '"took": "' in last


def test_buckets_stay_even_the_empty_ones(utl: Utl, database: Path) -> None:
    assert b"empty" not in content(database), "nothing was put there"
    backend = Backend.open(OsFiles(), str(database), None)
    backend.create_bucket(b"empty")
    close_now(backend)
    assert utl("defrag", "--data-dir", "data").code == 0
    assert content(database)[b"empty"] == {}


@pytest.mark.parametrize("has_checksums", [False, True])
def test_the_copy_has_checksums_if_the_database_had(utl: Utl, database: Path, has_checksums: bool) -> None:
    """A start learns from them that pyetcd wrote the database, which then cannot be ahead of its log."""
    if not has_checksums:
        database.with_name("db.sum").unlink()
    assert utl("defrag", "--data-dir", "data").code == 0
    backend = Backend.open(OsFiles(), str(database), None)
    is_checked = backend.database.checked_sums
    backend.discard()
    assert is_checked == has_checksums


def test_stale_checksums_report_no_damage_and_are_replaced(database: Path) -> None:
    stale = database.with_name("db.sum").read_bytes()
    defragment_at(database, OsFiles())
    database.with_name("db.sum").write_bytes(stale)  # as after a crash between the two renames
    backend = Backend.open(OsFiles(), str(database), None)
    backend.put(META, b"term", bytes(7) + b"\1")
    close_now(backend)
    assert content(database)[META][b"term"] == bytes(7) + b"\1"


def test_killed_at_any_step_it_leaves_the_database_or_its_copy(database: Path) -> None:
    before = content(database)
    originals = {path: path.read_bytes() for path in database.parent.iterdir()}
    steps = steps_of(lambda files: defragment_at(database, files))
    assert len(steps) > 10
    for last in range(len(steps)):
        for path, original in originals.items():
            path.write_bytes(original)
        with pytest.raises(Killed):
            defragment_at(database, StepFiles(last))
        assert content(database) == before, steps[last]
    defragment_at(database, OsFiles())
    assert not (database.parent / (PREFIX + "defrag")).exists(), "what was left behind is cleared away"


def test_the_copy_is_synced_before_it_is_renamed(database: Path) -> None:
    steps = steps_of(lambda files: defragment_at(database, files))
    copy = str(database.parent / (PREFIX + "defrag"))
    renamed = steps.index(("rename", str(database)))
    assert [kind for kind, name in steps[:renamed] if name == copy][-1] == "sync"
    assert ("sync names", str(database.parent)) in steps[renamed:]


def test_a_full_disk_leaves_the_database_as_it_was(database: Path) -> None:
    original, sums = database.read_bytes(), database.with_name("db.sum").read_bytes()
    full = OSError(errno.ENOSPC, "No space left on device")
    steps = steps_of(lambda files: defragment_at(database, files))
    database.write_bytes(original)
    database.with_name("db.sum").write_bytes(sums)
    for last, (kind, name) in enumerate(steps):
        if kind in ("write", "truncate", "create") and name.endswith(PREFIX + "defrag"):
            with pytest.raises(OSError, match="No space"):
                defragment_at(database, StepFiles(last, full))
            assert database.read_bytes() == original
            assert not (database.parent / (PREFIX + "defrag")).exists()


def test_a_member_that_runs_is_left_alone(utl: Utl, database: Path) -> None:
    with database.open("rb") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        ran = utl("defrag", "--data-dir=data", "--timeout=120ms")
    assert ran.code == 2, "where Go panics"
    assert ran.told == ['fatal failed to open database {"path": "data/member/snap/db", "error": "timeout"}']


def test_a_damaged_database_is_not_copied(utl: Utl, database: Path) -> None:
    data = database.read_bytes().replace(b"1111" * 50, b"1112" * 50)
    database.write_bytes(data)
    ran = utl("defrag", "--data-dir=data")
    assert ran.code == 2
    assert "its bytes are not those that were written (checksum mismatch)" in ran.told[0]
    assert database.read_bytes() == data
