"""`archive info`, `archive verify` and `archive expire`, and the part of a restore that reads an archive."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from itertools import pairwise
from typing import NamedTuple

from pyetcd.base import logs
from pyetcd.base.gotext import decimal_size
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdutl import log_setup
from pyetcd.cli.etcdutl.new_member import NewMember
from pyetcd.cli.etcdutl.progress import ByteProgress, advancing
from pyetcd.cli.exits import BAD_ARGS, BAD_FEATURE, ERROR, Exit
from pyetcd.server.archive.batches import Moment
from pyetcd.server.archive.catalog import Catalog, RestorePoint, described, find, read_catalogs
from pyetcd.server.archive.errors import ArchiveError, Unusable
from pyetcd.server.archive.expiry import Obstacles, expired, remove
from pyetcd.server.archive.fetching import read_ahead
from pyetcd.server.archive.layout import part_names, segment_numbers
from pyetcd.server.archive.lineage import (
    clusters,
    require_no_successor,
    require_one_at_a_time,
    require_one_cluster,
)
from pyetcd.server.archive.objects import Objects, open_objects
from pyetcd.server.archive.raising import raise_for, tells_states_apart
from pyetcd.server.archive.replay import ArchiveReplay, Wish, rebuild, scratch_database
from pyetcd.server.archive.times import is_fixed, parse_time, shown
from pyetcd.store.mvcc.answer import finish

_log = logs.get("etcdutl")


@contextmanager
def _exit_on_error(code: int = ERROR) -> Iterator[None]:
    try:
        yield
    except ArchiveError as error:
        raise Exit(code, str(error)) from None


def _objects(call: Invocation) -> Objects:
    return open_objects(call.args[0], call.text("archive-key-file"), waits=True)


def _catalogs(call: Invocation, unreadable: list[str] | None = None) -> list[Catalog]:
    return read_catalogs(_objects(call), call.text("timeline"), unreadable)


def _to_restore_from(call: Invocation) -> list[Catalog]:
    catalogs = _catalogs(call)
    require_one_at_a_time(catalogs)
    return catalogs


def _output_format(call: Invocation, *supported: str) -> str:
    name = call.text("write-out")
    if name not in supported:
        raise Exit(BAD_FEATURE, f"{name} not supported as output format; use {' or '.join(supported)}")
    return name


@_exit_on_error()
def info(call: Invocation) -> None:
    as_json = _output_format(call, "simple", "json") == "json"
    if call.flags["at"].changed:
        log_setup.to_console()
        unix_ms = _time(call, "at")
        target = find(_to_restore_from(call), unix_ms=unix_ms)
        found = {
            "revision": target.revision,
            "time": shown(unix_ms),
            "timeline": target.window.catalog.timeline.name,
        }
        print(
            json.dumps(found)
            if as_json
            else "revision {revision} at {time} in timeline {timeline}".format_map(found)
        )
        return
    unreadable: list[str] = []
    catalogs = _catalogs(call, unreadable)
    if as_json:
        print(json.dumps([_as_json(catalog) for catalog in catalogs], separators=(",", ":")))
    else:
        for catalog in catalogs:
            _describe(catalog)
    if unreadable:
        omissions = "\n".join(f"left out a timeline, because {line}" for line in unreadable)
        raise Exit(ERROR, f"{omissions}\n--timeline shows one timeline alone")


def _gaps(catalog: Catalog) -> list[tuple[Moment, Moment]]:
    """Return the moments around each gap. The last gap is open if the log goes on without a base."""
    windows, runs = catalog.windows(), catalog.runs()
    gaps = [(before.end, after.start) for before, after in pairwise(windows)]
    if windows and runs and runs[-1].end.entry > windows[-1].end.entry:
        gaps.append((windows[-1].end, runs[-1].end))
    return gaps


def _unfinished(catalog: Catalog) -> int:
    """Count the objects of writes that were interrupted, or are still under way."""
    others = set(catalog.sizes).difference(*map(part_names, catalog.bases))
    return sum(name.endswith((".tmp", ".part")) for name in others)


def _describe(catalog: Catalog) -> None:
    windows, gaps = catalog.windows(), _gaps(catalog)
    rows = [] if windows else [("restorable", "nothing, because no base is complete")]
    for at, window in enumerate(windows):
        rows.append(("restorable", f"from {described(window.start)} to {described(window.end)}"))
        rows += [("gap", f"between {described(start)} and {described(end)}") for start, end in gaps[at:][:1]]
    if parent := catalog.origin().restored_from:
        rows.append(("origin", f"restored from {parent}"))
    rows.append(("bases", f"{len(catalog.bases)}, {decimal_size(sum(catalog.base_sizes.values()))}"))
    rows.append(("segments", f"{len(catalog.numbers)}, {decimal_size(sum(catalog.log_sizes.values()))}"))
    if unfinished := _unfinished(catalog):
        rows.append(("unfinished", f"{unfinished}, which no restore uses"))
    rows += [("damage", line) for line in catalog.damage]
    rows += [("cold", line) for line in catalog.cold.values()]
    print(f"timeline {catalog.timeline.name}")
    for label, text in rows:
        print(f"  {label:<10}  {text}")


def _as_json(catalog: Catalog) -> dict[str, object]:
    def point(moment: Moment) -> dict[str, object]:
        return {"revision": moment.revision, "time": shown(moment.unix_ms)}

    return {
        "timeline": catalog.timeline.name,
        "restored_from": catalog.origin().restored_from,
        "windows": [{"from": point(each.start), "to": point(each.end)} for each in catalog.windows()],
        "gaps": [{"from": point(start), "to": point(end)} for start, end in _gaps(catalog)],
        "bases": [{**point(base.moment), "database_bytes": base.size} for base in catalog.bases],
        "base_bytes": sum(catalog.base_sizes.values()),
        "segments": len(catalog.numbers),
        "segment_bytes": sum(catalog.log_sizes.values()),
        "unfinished": _unfinished(catalog),
        "damage": catalog.damage,
        "cold": list(catalog.cold.values()),
    }


@_exit_on_error()
def verify(call: Invocation) -> None:
    as_json = _output_format(call, "simple", "json") == "json"
    if call.flags["max-age"].changed and call.number("max-age") <= 0:
        raise Exit(BAD_ARGS, "--max-age must be positive")
    if not as_json:
        _verify(call, None)
        print("The archive is sound.")
        return
    reports: list[dict[str, object]] = []
    try:
        _verify(call, reports)
    except ArchiveError as error:
        print(json.dumps({"sound": False, "error": str(error), "timelines": reports}, separators=(",", ":")))
        raise
    print(json.dumps({"sound": True, "timelines": reports}, separators=(",", ":")))


def _verify(call: Invocation, reports: list[dict[str, object]] | None) -> None:
    """Print what each timeline has, or add that to `reports`. Raise ArchiveError unless all is sound."""
    now_ms = int(time.time() * 1000)  # before the listing, because reading everything may take hours
    catalogs = _catalogs(call)
    for catalog in catalogs:
        log_setup.to_console()
        _read_all(catalog)
        windows = catalog.windows()
        if reports is None:
            _describe(catalog)
        else:
            age = {"age_seconds": (now_ms - windows[-1].end.unix_ms) / 1000} if windows else {}
            reports.append({**_as_json(catalog), **age})
        if call.on("restore") and windows:
            log_setup.to_nowhere()
            look = _describe_rebuilt if reports is None else partial(_report_rebuilt, reports[-1])
            with scratch_database() as path:
                rebuild([catalog], Wish(windows[-1].end.revision, compares_hashes=True), path, look)
    if any(catalog.damage for catalog in catalogs):
        raise ArchiveError("the archive is damaged; the moments listed as restorable are not affected")
    if any(catalog.cold for catalog in catalogs):
        raise ArchiveError(
            "cold objects were not verified; the moments listed as restorable are not affected"
        )
    if not any(catalog.windows() for catalog in catalogs):
        raise ArchiveError("the archive has no complete base, so nothing can be restored")
    for catalog in clusters(catalogs):  # a retired timeline may have ended before its next base
        windows, name = catalog.windows(), catalog.timeline.name
        if not windows or catalog.may_go_beyond(windows[-1]):
            raise ArchiveError(f"no complete base leads to the end of timeline {name}")
        if 0 < call.number("max-age") < (now_ms - windows[-1].end.unix_ms) * 1_000_000:
            raise ArchiveError(
                f"timeline {name} is older than --max-age: it ends with {described(windows[-1].end)}"
            )


def _read_all(catalog: Catalog) -> None:
    """Read every object, so that the catalog knows all damage."""
    name_of, bases = catalog.timeline.segment_name, list(catalog.bases)
    numbers = segment_numbers(catalog.log_sizes)
    first_needed = bases[0].segment if bases else 0
    for before, after in pairwise([first_needed - 1, *(each for each in numbers if each >= first_needed)]):
        if bases and after > before + 1:
            rest = f", and the {after - before - 2} after it" if after > before + 2 else ""
            catalog.damage.append(f"{name_of(before + 1)} is missing{rest}")
    if bases and bases[-1].segment > max(numbers, default=0):
        catalog.damage.append(f"{name_of(bases[-1].segment)} is missing")
    done = 0
    progress, timeline = ByteProgress("verifying", sum(catalog.sizes.values())), catalog.timeline
    for base in bases:
        with suppress(Unusable), catalog.noting_problems(base):
            for name, part in read_ahead(timeline.part, part_names(base), catalog.base_sizes.__getitem__):
                part.result()
                progress.reached(done := done + catalog.base_sizes[name])
    for number, segment in read_ahead(timeline.segment, list(catalog.numbers), catalog.segment_bytes):
        with suppress(Unusable), catalog.noting_problems(number):
            segment.result()
        progress.reached(done := done + catalog.segment_bytes(number))
    progress.close()


def _describe_rebuilt(replay: ArchiveReplay) -> None:
    store, compared = replay.store, replay.compared
    print(f"  rebuilt     revision {store.revision}, hash {finish(store.hash_kv(0)).hash}")
    if compared:
        print(f"  hashes      {len(compared)} compared and equal, the last at revision {compared[-1]}")
    else:
        print("  hashes      none compared, because no member has recorded one since the last base")


def _report_rebuilt(report: dict[str, object], replay: ArchiveReplay) -> None:
    store = replay.store
    found = {"revision": store.revision, "hash": finish(store.hash_kv(0)).hash}
    report["rebuilt"] = {**found, "hashes_compared": len(replay.compared)}


@_exit_on_error()
def expire(call: Invocation) -> None:
    _output_format(call, "simple")
    seconds = call.number("retention") / 1e9
    if call.flags["retention"].changed and seconds <= 0:
        raise Exit(BAD_ARGS, "--retention must be positive")
    catalogs = _catalogs(call)
    if seconds:
        require_one_cluster(catalogs)
    obstacles = Obstacles()
    sizes = expired(catalogs, time.time(), seconds, obstacles)
    if call.on("dry-run"):
        verb, names = "Would remove", list(sizes)
        for name in names:
            print(name)
    else:
        verb, names = "Removed", remove(catalogs[0].timeline.store, sizes, obstacles)
    print(f"{verb} {len(names)} objects, {decimal_size(sum(sizes[name] for name in names))}.")
    obstacles.raise_any()


@_exit_on_error(BAD_ARGS)
def _wish(call: Invocation, *, has_peers: bool) -> Wish:
    if call.flags["to-revision"].changed:
        if call.flags["to-time"].changed:
            raise ArchiveError("give either --to-revision or --to-time, not both")
        if call.number("to-revision") < 1:
            raise ArchiveError("--to-revision must be at least 1")
        return Wish(revision=call.number("to-revision"))
    if not call.flags["to-time"].changed:
        raise ArchiveError(
            "a restore from an archive needs --to-revision N, --to-time TIME or --to-time latest"
        )
    if call.text("to-time").strip().lower() == "latest":
        return Wish()
    unix_ms = _time(call, "to-time")
    if has_peers and not is_fixed(call.text("to-time")):
        raise ArchiveError(
            "this --to-time depends on when or where it is read, so the members would get different data; "
            f"give all of them a time with a date and a zone, here --to-time {shown(unix_ms)}"
        )
    return Wish(unix_ms=unix_ms)


@_exit_on_error(BAD_ARGS)
def _time(call: Invocation, flag: str) -> int:
    unix_ms, zone = parse_time(call.text(flag), time.time())
    if zone:
        _log.warn(f"--{flag} names no time zone; using the local one", {"zone": zone, "time": shown(unix_ms)})
    else:
        _log.info(f"read --{flag}", {"time": shown(unix_ms)})
    return unix_ms


class Rebuilt(NamedTuple):
    """A database from an archive: its timeline, its revision, and by how much to raise that."""

    timeline: str
    revision: int
    bump: int


def rebuilder(call: Invocation, new: NewMember) -> Callable[[str], Rebuilt]:
    """Check the flags of `snapshot restore`. Return the `rebuild` of a `Restoration`."""
    has_peers = len(new.cluster.members) > 1
    wish = _wish(call, has_peers=has_peers)
    with _exit_on_error():
        objects = _objects(call)  # refuses an address with a secret in it, before the restore logs it

    @_exit_on_error()
    def write(path: str) -> Rebuilt:
        catalogs = _to_restore_from(call)
        log_setup.to_nowhere()  # the replayed entries would log as if they happened now
        try:
            with advancing("reading the archive") as advance:
                replay = rebuild(catalogs, wish, path, lambda done: done, advance)
        finally:
            log_setup.to_console()
        if wish.unix_ms is None:
            require_no_successor(catalogs, replay.target, by_revision=wish.revision is not None)
        if wish.revision is not None:
            _require_last_state(replay.target)
        for line in (line for catalog in catalogs for line in catalog.damage):
            _log.warn("skipped a damaged object of the archive", {"error": line})
        timeline, reached = replay.target.window.catalog.timeline.name, replay.reached
        fields = {
            "timeline": timeline,
            "revision": reached.revision,
            "entry": reached.entry,
            "last-change": shown(reached.unix_ms),
        }
        _log.info("rebuilt the database from the archive", fields)
        bump = call.number("bump-revision")
        if not call.flags["bump-revision"].changed:
            bump = raise_for(objects, timeline, reached, shared_id=new.cluster.id if has_peers else 0)
        elif has_peers and wish.unix_ms is None and not tells_states_apart(bump, reached):
            _require_final_state(replay.target)
        return Rebuilt(timeline, reached.revision, bump)

    return write


def _require_last_state(target: RestorePoint) -> None:
    """Raise ArchiveError if a gap follows a revision, because its last state may lie in that gap."""
    window = target.window
    if target.revision == window.end.revision and window.catalog.may_go_beyond(window):
        refusal = (
            f"the archive has a gap after {described(window.end)}, in which users and roles may have changed "
            f"at that revision; restore an earlier one, or do without them with --to-time "
            f"{shown(window.end.unix_ms)}"
        )
        raise ArchiveError("\n".join([refusal, *window.catalog.problems]))


def _require_final_state(target: RestorePoint) -> None:
    """Raise ArchiveError for the newest revision, whose last state changes as long as the archive grows."""
    end = target.window.end
    if target.revision == end.revision:
        raise ArchiveError(
            "the archive may still grow, so with this --bump-revision the members could get one revision but "
            f"different users or leases; leave out that flag, or give all of them --to-time "
            f"{shown(end.unix_ms)} or an earlier revision"
        )
