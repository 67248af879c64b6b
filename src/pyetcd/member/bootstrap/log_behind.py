"""Continues from a database that has applied entries which the log lacks, as a crash of Go etcd can leave it.

`invariants` decides that this is no damage. The log then restarts after the applied index, as after a
snapshot. Its last entries cannot be kept, because they may differ from those that were applied.
"""

from __future__ import annotations

from pyetcd.base import logs
from pyetcd.member.applying.position import Position
from pyetcd.raft import Entry
from pyetcd.store.cluster.membership import Membership
from pyetcd.store.cluster.v2store import membership_json
from pyetcd.store.storage.snap import Snapshot, Snapshots
from pyetcd.store.storage.wal import HardState, Marker, Replay, Wal

_log = logs.get("member")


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
    assert stored is not None, "a log without a hard state counts as a first start, and never gets here"
    # Only a forced start gets here without a term, and then no other log has to match.
    marker = Marker(position.index, position.term or stored.term, conf_state)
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
