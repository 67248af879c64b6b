"""Clients that use etcd as a Kubernetes API server does.

Objects are created, updated and deleted by transactions that are guarded by the revision last seen. A cache
lists them in pages at one revision, and then watches from the next, with `prev_kv` and requests for progress.
"""

from __future__ import annotations

from pyetcd.proto.rpc_pb2 import (
    Compare,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RangeResponse,
    TxnRequest,
    TxnResponse,
    WatchCreateRequest,
)
from tests.simulator.loads.modelled.calls import together
from tests.simulator.loads.modelled.drawing import MANY, PODS, Drawing, branch, end_of
from tests.simulator.loads.modelled.judge import Judge
from tests.simulator.loads.modelled.watching import PROGRESS, Watching

OBJECTS = 20
ATTEMPTS = 3


class Kubernetes:
    """Each public method is one round of one client, and may raise CallFailed."""

    def __init__(self, judge: Judge, draw: Drawing, watching: Watching) -> None:
        self._judge = judge
        self._draw = draw
        self._choice = draw.choice
        self._watching = watching
        self._revisions: dict[bytes, int] = {}  # of the objects, as last seen

    async def write(self) -> None:
        await together(*(self._write() for _ in range(self._choice.choice((1, 1, 4)))))

    async def _write(self) -> None:
        """Change an object. After a conflict, try again from the version that the response has."""
        draw, key = self._draw, PODS + b"%02d" % self._choice.randrange(OBJECTS)
        for _ in range(ATTEMPTS):
            known = self._revisions.get(key, 0)
            is_deletion = bool(known) and draw.chance(0.2)
            put = PutRequest(key=key, value=draw.value(), lease=draw.lease())
            request = TxnRequest(
                compare=[Compare(key=key, target=Compare.MOD, result=Compare.EQUAL, mod_revision=known)],
                success=branch(DeleteRangeRequest(key=key) if is_deletion else put),
                failure=branch(RangeRequest(key=key)) if known or draw.chance(0.7) else (),
            )
            response = await self._judge.ask(request)
            assert isinstance(response, TxnResponse), "the response is of the request's kind"
            if response.succeeded:
                self._revisions[key] = 0 if is_deletion else response.header.revision
                return
            if not response.responses:
                return
            self._revisions[key] = sum(kv.mod_revision for kv in response.responses[0].response_range.kvs)

    async def cache(self) -> None:
        area = self._choice.choice((PODS, MANY))
        revision = await self._list(area)
        stream = self._watching.open()
        create = WatchCreateRequest(key=area, range_end=end_of(area), start_revision=revision + 1)
        create.prev_kv = create.progress_notify = True
        stream.create(create)
        await self._watching.keep(stream, lambda: stream.send(PROGRESS), 0.5)

    async def list(self) -> None:
        await self._list(self._choice.choice((PODS, MANY)))

    async def _list(self, area: bytes) -> int:
        """Read an area page by page, and return the revision of the list."""
        key, revision, limit = area, 0, self._choice.choice((7, 40, 500))
        if self._draw.chance(0.2):
            request = RangeRequest(key=key, range_end=end_of(area))
            return (await self._judge.stream(request, lambda call: None)).header.revision
        while True:
            page = await self._judge.ask(
                RangeRequest(key=key, range_end=end_of(area), limit=limit, revision=revision)
            )
            assert isinstance(page, RangeResponse), "the response is of the request's kind"
            revision = revision or page.header.revision
            if not page.more:
                return revision
            key, limit = page.kvs[-1].key + b"\0", limit * self._choice.choice((1, 2))
