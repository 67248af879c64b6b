"""Writes a data directory whose members are in the v2 store."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

from pyetcd.raft import ConfState, Entry
from pyetcd.raft.codec import encode_conf_state
from pyetcd.store.cluster.bootstrap import metadata
from pyetcd.store.cluster.datadir import DataDir, make_directory
from pyetcd.store.cluster.members import Member, to_json
from pyetcd.store.cluster.membership import CLUSTER, MEMBERS, REMOVED
from pyetcd.store.cluster.v2store import membership_json
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.schema import CONF_STATE, CONSISTENT_INDEX, META, TERM, create_buckets
from pyetcd.store.storage.snap import Snapshot, Snapshots
from pyetcd.store.storage.wal import HardState, Marker, Wal
from tests.member.member_seams import UnsyncedFiles
from tests.support.direct_storage import DirectAppender, close_now

FILES = UnsyncedFiles()
OWN, OTHER, THIRD, FORMER = (Member(id, (f"http://m{id}:2380",)) for id in (1, 2, 3, 9))
MARKED = 10  # the index of every marker


def ids(members: Sequence[Member]) -> ConfState:
    voters, learners = (
        tuple(each.id for each in members if each.is_learner is kind) for kind in (False, True)
    )
    return ConfState(voters, learners)


def write(
    directory: Path,
    version: str,
    *,
    bucket: Sequence[Member],
    v2: Sequence[Member],
    in_raft: Sequence[Member] | None = None,
    log: Sequence[bytes | Entry] = (),
    applied: int | None = None,
    stored: Sequence[Member] | None = None,
    removed: Sequence[Member] = (),
    term: int = 2,
) -> None:
    """Write the directory of `OWN`. At the marker the v2 store has `v2`, and raft the same or `in_raft`.

    `log` follows; the database has `applied` that many entries of it, by default all."""
    place = DataDir(str(directory))
    make_directory(FILES, place.snap)
    backend = Backend.open(FILES, place.database, None)
    create_buckets(backend)
    for member in bucket:
        backend.put(MEMBERS, member.hex_id.encode(), to_json(member))
    for member in removed:
        backend.put(REMOVED, member.hex_id.encode(), b"removed")
    backend.put(CLUSTER, b"clusterVersion", f"{version}.0".encode())
    index = MARKED + (len(log) if applied is None else applied)
    backend.put(META, CONSISTENT_INDEX, index.to_bytes(8, "big"))
    if stored is not None:
        state = {"voters": ids(stored).voters, "learners": ids(stored).learners}
        backend.put(META, CONF_STATE, json.dumps(state).encode())
        backend.put(META, TERM, term.to_bytes(8, "big"))
    close_now(backend)
    Path(place.database + ".sum").unlink()
    conf_state = encode_conf_state(ids(v2 if in_raft is None else in_raft))
    Snapshots(FILES, place.snap).save(Snapshot(MARKED, term, conf_state, membership_json(v2, (), None)))
    entries = [
        Entry(term, at, 0, each.data) if isinstance(each, Entry) else Entry(term, at, 1, each)
        for at, each in enumerate(log, MARKED + 1)
    ]
    wal = Wal.create(FILES, place.wal, metadata(OWN.id, 77), DirectAppender(FILES), segment_bytes=1 << 16)
    # The markers of 3.4 have no configuration. This one reads as an empty one.
    marker = Marker(MARKED, term, b"\x28\x00" if version == "3.4" else conf_state)
    wal.save_now(HardState(term, 0, MARKED + len(log)), entries, marker)
    wal.close()
