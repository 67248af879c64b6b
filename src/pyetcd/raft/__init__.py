"""Consensus as a pure state machine: messages and time go in, work comes out. Start at `node`.

This package uses no clock, disk, network or thread. The caller owns them: it calls `tick` as time passes,
`step` with incoming messages and `propose` with client requests, and it carries out the work that `ready`
returns. The production code therefore also runs in a simulator, and the same calls with the same
`random.Random` always have the same outcome. It behaves like etcd-raft 3.7, down to the log lines.
`make raft-vectors` replays that library's transcripts, which are not in this repository (tests/README.md).

Theory of operation
-------------------

    step, tick, propose ──► Raft: role, term, log, progress of the others ──► Ready
           ▲                                                                   │
           └── stable(ready), applied(index) ◄── the caller's disk and state machine

`Ready` holds the changes since the last one: entries and state to store, messages to send and entries to
apply. A vote or an acknowledgement, even the leader's own, must not count before the state behind it is on
disk. Some messages must therefore wait for the disk, and the caller can ensure that in two ways.

*Asynchronous* (`Config.async_storage=True`), which the server uses. Appending and applying run beside raft,
and any number of Readys may be under way, each handed out once:

    ready = node.ready()
    if ready:
        ready.hold_vote_requests()              # etcd-raft would send them at once
        send(ready.messages)                    # at once: they promise nothing
        storage.append(ready.entries)           # the readable log: now, so that raft finds them later
        seq = wal.save(ready.hard_state, ready.entries, ready.must_sync)
        if ready.wants_append(): waiting.append((seq, ready))
        apply(ready.committed)                  # on a majority's disks; on ours too, unless `run_ahead`
        node.applied(ready.committed[-1].index) # when done; in parts if that suits
    ...
    for ready in those_now_durable:             # in order, each one
        send(node.stable(ready))                # now our votes and acknowledgements may be sent

Once a snapshot has arrived (`node.restoring_index`), apply no earlier entry that is still waiting: raft
already has the snapshot's configuration. At `ready.snapshot`, replace the state machine and `storage`
(`storage.apply_snapshot`), and make that durable before `stable`. `storage.snapshot()` should
return the current state, because a follower ignores a snapshot whose configuration does not include it.

`stable` and `applied` can create more work, so call `ready()` again after them. A single member commits in
`stable`. The next Ready then holds the entries to apply and any new proposals.

*Synchronous*, for tests and tools: call `ready`, then store, send, apply and call `advance()`.

Rules of this package
---------------------

* An `Entry` is created once and shared by the log, messages, WAL and state machine. Never modify an entry or
  a returned list.
* The hot path is `propose` of many payloads at once, on a leader: measured with 300-byte entries on a
  single voter, 0.5 us an entry and 14 us a batch for propose, ready, append, stable, ready and applied
  together.
* `step` rejects a message that no correct member sends (`InvalidMessage`) before any state changes.
  `InvariantBroken` means that an assumption of Raft has failed, and the member must stop.

The modules:

* `node` is the public interface. `step` dispatches messages to `leader`, `follower` and `election`.
* `log` combines `unstable` and `storage`. `replication` sends the log to followers.
* `tracker` follows the other members, using `quorum`, `progress` and `inflights`.
* `confchange` computes membership changes, and `membership` puts them into effect.
* `reads` confirms linearizable reads. `codec` converts values to bytes, and `describe` to text.
"""

from pyetcd.raft.changes import (
    AnyConfChange,
    ConfChange,
    ConfChangeSingle,
    ConfChangeType,
    ConfChangeV2,
    Transition,
)
from pyetcd.raft.config import Config, ReadOnlyOption
from pyetcd.raft.errors import (
    Compacted,
    InvalidConfChange,
    InvalidMessage,
    InvariantBroken,
    LocalMessage,
    PeerNotFound,
    ProposalDropped,
    RaftError,
    SnapshotOutOfDate,
    SnapshotTemporarilyUnavailable,
    Unavailable,
)
from pyetcd.raft.logger import Logger
from pyetcd.raft.node import Node, Status
from pyetcd.raft.progress import Progress, ProgressState
from pyetcd.raft.ready import Ready
from pyetcd.raft.storage import MemoryStorage, OlderEntries, Storage
from pyetcd.raft.types import (
    NONE,
    ConfState,
    Entry,
    EntryType,
    HardState,
    Message,
    MessageType,
    ReadState,
    Role,
    Snapshot,
    SnapshotMetadata,
    SoftState,
)

__all__ = [
    "NONE",
    "AnyConfChange",
    "Compacted",
    "ConfChange",
    "ConfChangeSingle",
    "ConfChangeType",
    "ConfChangeV2",
    "ConfState",
    "Config",
    "Entry",
    "EntryType",
    "HardState",
    "InvalidConfChange",
    "InvalidMessage",
    "InvariantBroken",
    "LocalMessage",
    "Logger",
    "MemoryStorage",
    "Message",
    "MessageType",
    "Node",
    "OlderEntries",
    "PeerNotFound",
    "Progress",
    "ProgressState",
    "ProposalDropped",
    "RaftError",
    "ReadOnlyOption",
    "ReadState",
    "Ready",
    "Role",
    "Snapshot",
    "SnapshotMetadata",
    "SnapshotOutOfDate",
    "SnapshotTemporarilyUnavailable",
    "SoftState",
    "Status",
    "Storage",
    "Transition",
    "Unavailable",
]
