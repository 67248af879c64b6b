"""The read that etcd's health checks make: a keys-only read of an empty range."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from pyetcd.member.flow.jobs import Jobs
from pyetcd.member.telemetry.request_times import RequestTimes
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.rpc_pb2 import RangeRequest
from pyetcd.store.mvcc.answer import Answer
from pyetcd.store.mvcc.store import Store

_REQUEST = RangeRequest(limit=1, keys_only=True, serializable=True)


async def health_read(
    store: Store, jobs: Jobs, times: RequestTimes, read_barrier: Callable[[], Awaitable[None]] | None = None
) -> None:
    """Make the read and record its duration. With `read_barrier` it is linearizable. Raises EtcdError."""
    requested_at = times.clock()
    if read_barrier is not None:
        try:
            await read_barrier()
        except EtcdError as error:
            times.read(_REQUEST, requested_at, 0.0, None, error)
            raise
    begun = times.clock()
    work = store.range(_REQUEST)
    if isinstance(work, Answer):
        answer = work
    else:
        answer = await jobs.run(work, goes_first=True)
    times.read(_REQUEST, requested_at, begun, answer, None)
