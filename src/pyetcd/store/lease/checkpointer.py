"""Writes the remaining time of long leases to the raft log, so that a new primary does not reset their TTL.

As in etcd, this requires the feature gate LeaseCheckpoint. A lease that lives longer than five minutes is
checkpointed every five minutes, and one entry carries many checkpoints. A renewal clears the checkpoint, also
through the log, before it is answered. That includes one that is only proposed, which would otherwise take
back the time that the renewal promises. Each lease has at most one checkpoint and one clearing per interval.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import LeaseCheckpoint, LeaseCheckpointRequest
from pyetcd.store.lease.deadlines import TICK_SECONDS, Loop, WakeUp
from pyetcd.store.lease.lessor import Lessor

BATCH_MAX = 1000  # checkpoints in one entry, as etcd's maxLeaseCheckpointBatchSize

type Done = Callable[[Exception | None], object]
type Propose = Callable[[LeaseCheckpointRequest, Done], None]
"""Proposes a request and later calls `done` once, with the error if the request was not applied.

If the proposal is refused immediately, it raises EtcdError and does not call `done`.
"""


class Checkpointer:
    """Proposes due checkpoints while the lessor is primary. One batch is in flight at a time."""

    def __init__(self, lessor: Lessor, loop: Loop, propose: Propose) -> None:
        self._lessor = lessor
        self._loop = loop
        self._propose = propose
        self.wake_up = WakeUp(loop, self._pump)  # its `at` is for `Lessor.on_checkpoint`
        self._under_way = False

    def take_back(self, lease_id: int, done: Done) -> None:
        """Clear a lease's checkpoint, which restores its full TTL.

        `done` is called when the entry is applied, or with the error.
        """
        request = LeaseCheckpointRequest(checkpoints=[LeaseCheckpoint(ID=lease_id, remaining_TTL=0)])
        try:
            self._propose(request, done)
        except errors.EtcdError as error:
            done(error)

    def stop(self) -> None:
        self.wake_up.stop()

    def _pump(self) -> None:
        if self._under_way or not self._lessor.is_primary:
            return
        checkpoints = self._lessor.take_checkpoints(BATCH_MAX)
        if not checkpoints:
            self.wake_up.at(self._lessor.next_checkpoint)
            return
        self._under_way = True
        self._lessor.being_checkpointed = {checkpoint.ID for checkpoint in checkpoints}
        try:
            self._propose(LeaseCheckpointRequest(checkpoints=checkpoints), self._done)
        except errors.EtcdError as error:
            self._done(error)

    def _done(self, error: Exception | None) -> None:
        """Schedule the next batch. As in etcd, a lost batch is not retried until there is a new primary."""
        self._under_way = False
        if error is not None:
            self._lessor.in_doubt |= self._lessor.being_checkpointed
        self._lessor.being_checkpointed = set()
        pause = TICK_SECONDS if error is not None else 0.0
        if self._lessor.next_checkpoint is not None:
            self.wake_up.at(max(self._lessor.next_checkpoint, self._loop.time() + pause))
