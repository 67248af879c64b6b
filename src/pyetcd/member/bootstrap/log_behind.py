"""Handles a log that ends before the database's applied index. After a crash of Go etcd this is normal;
otherwise it is damage.

pyetcd commits its database only up to entries that are durable in its own log. A Go member does not wait for
that, so a crash may leave its database a few entries ahead. Checksums reveal which of the two wrote a
database last, because Go's bbolt keeps none.

If it is not damage, the log restarts after the applied index, as after a snapshot. Its last entries cannot be
kept, because they may differ from those that were applied.
"""

from __future__ import annotations

from pyetcd import logs
from pyetcd.cluster.membership import Membership
from pyetcd.cluster.v2store import membership_json
from pyetcd.member.applying.position import Position
from pyetcd.raft import Entry
from pyetcd.storage.backend import Backend
from pyetcd.storage.snap import Snapshot, Snapshots
from pyetcd.storage.wal import HardState, Marker, Replay, Wal

_log = logs.get("member")


def is_damage(*, is_alone: bool, is_written_by_pyetcd: bool, is_forced: bool = False) -> bool:
    """Return whether only damage explains a log that ends before the applied index.

    A sole member (`is_alone`) logs entries before applying them, even in Go. With `--force-new-cluster`
    (`is_forced`), a member is not refused for lacking entries that other members have."""
    return is_alone or (is_written_by_pyetcd and not is_forced)


def must_reach(backend: Backend, applied: int, *, is_alone: bool, is_forced: bool) -> int:
    """Return the index that an undamaged log must reach, or 0 if that is unknown."""
    is_ours = backend.database.checked_sums
    return applied if is_damage(is_alone=is_alone, is_written_by_pyetcd=is_ours, is_forced=is_forced) else 0


def begin_anew(
    wal: Wal,
    replay: Replay[Entry],
    snapshots: Snapshots,
    cluster: Membership,
    position: Position,
    conf_state: bytes,
) -> None:
    """Restart the log after the database's position, and update `replay` to match."""
    stored = replay.hard_state
    marker = Marker(position.index, position.term, conf_state)
    assert stored is not None, "a log without a hard state counts as a first start, and never gets here"
    _log.info(
        "the database is ahead of the log, as after a crash of Go etcd; continuing from the database",
        {"last-index": replay.last_index, "consistent-index": position.index},
    )
    data = membership_json(cluster.list(), cluster.removed, cluster.version)
    snapshots.save(Snapshot(marker.index, marker.term, conf_state, data))
    if position.term > stored.term:
        state = HardState(term=position.term, vote=0, commit=marker.index)
    else:
        state = HardState(term=stored.term, vote=stored.vote, commit=marker.index)
    wal.save_now(state, (), marker)
    replay.hard_state = state
    replay.marker = marker
    replay.entries = []
