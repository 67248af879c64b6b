"""How many requests a restore makes, and what `etcdctl archive log` lists."""

from __future__ import annotations

import json
import re
import threading
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

import pytest

from pyetcd.server.archive import fetching
from pyetcd.server.archive.catalog import find, read_catalogs
from pyetcd.server.archive.errors import Missing
from pyetcd.server.archive.objects import Objects, open_objects
from pyetcd.server.archive.replay import Wish, rebuild
from tests.interop.servers import Etcd
from tests.server.archive.archive_tools import SECONDS, archived, tool
from tests.server.archive.made_timelines import Made, delete, put


class CountingStore:
    """Objects in memory."""

    def __init__(self) -> None:
        self.objects: dict[str, bytes] = {}
        self.reads: list[str] = []

    def create(self, name: str, parts: list[bytes]) -> None:
        self.objects[name] = b"".join(parts)

    def read(self, name: str, limit: int | None = None) -> tuple[bytes, int]:
        self.reads.append(name)
        if name not in self.objects:
            raise Missing(name)
        return self.objects[name][:limit], len(self.objects[name])

    def folders(self) -> list[str]:
        return list({name.partition("/")[0] for name in self.objects})

    def sizes(self, folder: str) -> dict[str, int]:
        return {name: len(data) for name, data in self.objects.items() if name.startswith(folder)}


def test_a_restore_skips_the_empty_segments_of_a_day_and_stops_at_its_target(tmp_path: Path) -> None:
    store = CountingStore()
    made = Made(Objects(store))
    for number in range(8640):
        size = {0: 1, 777: 1, 778: 1, 4000: 5000, 8000: 1}.get(number)
        made.segment([put(b"key", bytes(size))] if size else [])
    for wish, revision in ((Wish(), 6), (Wish(3), 3), (Wish(unix_ms=made.end.unix_ms - 50_000_000), 4)):
        store.reads.clear()
        progress: list[tuple[int, int]] = []
        catalogs, path = read_catalogs(Objects(store)), str(tmp_path / "db")
        replay = rebuild(catalogs, wish, path, lambda done: done, lambda *now, to=progress: to.append(now))
        assert replay.reached.revision == revision
        assert len(store.reads) < 100
        assert progress == sorted(progress)
        assert 0 < progress[0][0] < progress[-1][0] <= progress[-1][1]


def test_bases_whose_names_are_out_of_order_share_one_window() -> None:
    """A member names its base after the last segment that it knows, however much it has applied since."""
    objects = Objects(CountingStore())
    made = Made(objects)
    made.segment()
    made.base()
    made.segment([put(b"key")])
    [catalog] = read_catalogs(objects)
    catalog.bases[0] = catalog.bases[0]._replace(moment=made.end)
    assert find([catalog], unix_ms=made.end.unix_ms).revision == 2
    [window] = catalog.windows()
    assert [base.moment.revision for base in window.bases] == [1, 2]


def test_progress_follows_the_reads_of_small_segments(tmp_path: Path) -> None:
    store = CountingStore()
    made = Made(Objects(store))
    for _ in range(1000):
        made.segment([put(b"key")])
    reads_at_half: list[int] = []

    def advance(done: int, total: int) -> None:
        if done >= total / 2:
            reads_at_half.append(len(store.reads))

    rebuild(read_catalogs(Objects(store)), Wish(), str(tmp_path / "db"), lambda done: done, advance)
    assert 400 < reads_at_half[0] < 600 + fetching.AHEAD_OBJECTS


def test_reads_overlap_within_a_bound_of_memory() -> None:
    together = threading.Barrier(fetching.THREADS, timeout=SECONDS)
    reads = fetching.read_ahead(lambda item: together.wait(), range(2 * fetching.THREADS), lambda item: 1)
    assert len({read.result() for _, read in reads}) == fetching.THREADS
    items = iter(range(100))
    first, _ = next(fetching.read_ahead(str, items, lambda item: fetching.AHEAD_BYTES // 4))
    assert (first, next(items)) == (0, 5)


@pytest.fixture
def made(tmp_path: Path) -> Made:
    made = Made(open_objects(str(tmp_path)))
    made.segment([put(b"/%b/%02d" % (name, number)) for name in (b"app", b"job") for number in range(12)])
    made.segment([put(b"/odd/\x1b\n"), delete(b"/job/00")])
    made.segment([delete(b"/app/", b"/app0")])
    made.segment([delete(b"/job/%02d" % number) for number in range(1, 12)])
    return made


def log(location: Path, made: Made, *arguments: str, end: int = 39, error: str = "") -> list[str]:
    """Return the lines before the one that must say where the answer ends. Hints and `error` may follow."""
    source = "--from", location, "--timeline", made.name
    said = tool("etcdctl", "archive", "log", *source, *arguments, code=int(bool(error))).splitlines()
    if error:
        assert error in said.pop()
    while said[-1].startswith(("These changes name no user.", "To take ")):
        said.pop()
    *lines, last = said
    assert last.startswith(f"This holds up to revision {end} at 1970-")
    return lines


def test_the_log_names_the_undo_of_a_series_without_the_changes_between(tmp_path: Path) -> None:
    made = Made(open_objects(str(tmp_path)))
    made.segment([put(b"/job/%02d" % number) for number in range(14)])
    deletions = [delete(b"/job/%02d" % number) for number in range(14)]
    made.segment([*deletions[:5], put(b"/job/other"), *deletions[5:12]])
    made.segment(deletions[12:])
    said = tool("etcdctl", "archive", "log", "/job/", "--from", tmp_path, "--timeline", made.name)
    assert [line for line in said.splitlines() if "series" in line] == [
        "To take back a series that deleted 12 keys, begin with: etcdctl undo 16-20 22-28 --prefix=/job/"
        " --dry-run"
    ]


def test_the_log_lists_each_revision_and_marks_large_deletions(made: Made, tmp_path: Path) -> None:
    lines = log(tmp_path, made)
    assert len(lines) == 38
    assert lines[24:27] == [
        "1970-01-01T00:17:00.000Z  revision 26  put /odd/\\x1b\\x0a",
        "1970-01-01T00:17:00.000Z  revision 27  delete /job/00",
        "1970-01-01T00:17:10.000Z  revision 28  delete 12 keys under /app/  (deletion of a range)"
        "  <- LARGE DELETION; the revision before it is 27",
    ]
    assert [line.partition("  ")[2] for line in lines[27:] if "LARGE" in line] == [
        "revision 38  delete /job/10  <- LARGE DELETION; the revision before it is 28"
    ]
    [found] = map(json.loads, log(tmp_path, made, "/app/", "--deletions", "-w", "json"))
    assert (found["revision"], len(found["deleted"]), found["large_deletion_after_revision"]) == (28, 12, 27)
    assert log(tmp_path, made, "--since=@1025") == [*lines[26:], "--since is 1970-01-01T00:17:05.000Z."]
    assert log(tmp_path, made, "/none")[0].startswith("The archive has no such changes")


def test_the_log_shows_where_damage_ends_it(made: Made, tmp_path: Path) -> None:
    path = tmp_path / made.timeline.segment_name(4)
    path.write_bytes(path.read_bytes().replace(b"/app", b"/bad"))
    *changes, gap, warning = log(tmp_path, made, end=27, error="has a gap")
    assert [line.split()[2] for line in changes] == [str(revision) for revision in range(2, 28)]
    assert gap.startswith("gap: the archive lacks the changes after revision 27 ")
    assert f"{path.name} is damaged" in warning
    assert log(tmp_path, made, "/app/", "--deletions", end=27, error="has a gap") == [gap, warning]


def test_the_log_fails_if_it_is_asked_for_more_than_the_archive_has(tmp_path: Path) -> None:
    kept = Path(__file__).with_name("format1")
    tool("etcdutl", "snapshot", "restore", kept / "plain", "--to-revision=2", "--data-dir", tmp_path / "data")
    began = datetime.now(UTC).replace(microsecond=0)
    with closing(Etcd(tmp_path, archive=tmp_path / "archive", archive_interval="100ms")) as etcd:
        timeline = archived(etcd.client_url)["timeline"]
    command = "etcdctl", "archive", "log", "--from", tmp_path / "archive", "--timeline", timeline
    since = re.search(r"no such changes since (\S+)\.", tool(*command))[1]
    assert datetime.fromisoformat(since) >= began, "it vouches for a time before the archive's start"
    said = tool(*command, "--since=@1000", code=1)
    assert ("can begin only after revision" in said, "no such changes" in said) == (True, False)
