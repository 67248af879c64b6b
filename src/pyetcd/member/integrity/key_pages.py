"""Reads the same small range of keys from a shadow's store and from a voter's client port, as checksums.

The shadow's own keys give the range its end, because Go etcd visits all keys of a range whatever the limit.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable
from typing import NamedTuple

from pyetcd.member.flow.jobs import Jobs
from pyetcd.member.peer.answers import CallFailed, PeerHash
from pyetcd.member.peer.calls import Calls
from pyetcd.net.urls import UrlError, parse_url
from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.proto.rpc_pb2 import RangeRequest, RangeResponse
from pyetcd.store.cluster.members import Member
from pyetcd.store.mvcc.answer import Answer
from pyetcd.store.mvcc.store import Store

FIRST_KEY = b"\0"
NO_END = b"\0"
PAGE_KEYS = 256
PAGE_BYTES = 256 << 10  # the last value may exceed it
ANSWER_SECONDS = 10.0


class Page(NamedTuple):
    """The checksum of the shadow's keys in `request`."""

    request: RangeRequest
    hash: int


class KeyPages:
    def __init__(self, store: Store, jobs: Jobs, calls: Calls) -> None:
        self._store = store
        self._jobs = jobs
        self._calls = calls

    async def own(self, start: bytes, revision: int) -> Page:
        """Read the page that begins at `start`. Raises COMPACTED."""
        listing = RangeRequest(
            key=start, range_end=NO_END, revision=revision, limit=PAGE_KEYS + 1, keys_only=True
        )
        kvs: list[KeyValue] = []
        size, end = 0, NO_END
        for listed in await self._read(listing):
            if len(kvs) == PAGE_KEYS or size >= PAGE_BYTES:
                end = listed.key
                break
            for kv in await self._read(RangeRequest(key=listed.key, revision=revision)):
                kvs.append(kv)
                size += kv.ByteSize()
        # One more than the shadow has, so that a key which it lacks shows.
        request = RangeRequest(key=start, range_end=end, revision=revision, limit=len(kvs) + 1)
        return Page(request, _checksum(kvs))

    async def of_voter(self, voter: Member, cluster_id: int, page: Page) -> PeerHash:
        """Read a page from a voter. Raises CallFailed."""
        why = "it has no client URL"
        for url in voter.client_urls or ():
            try:
                answer = await self._calls.read_keys(parse_url(url), page.request, ANSWER_SECONDS)
            except (UrlError, CallFailed) as error:
                why = str(error)
                continue
            header = answer.header
            if (header.cluster_id, header.member_id) == (cluster_id, voter.id):
                return PeerHash(voter.id, header.revision, _checksum(answer.kvs), 0, page.request.revision)
            why = f"another member answers at {url}"
        raise CallFailed(why)

    async def _read(self, request: RangeRequest) -> Iterable[KeyValue]:
        work = self._store.range(request)
        answer = work if isinstance(work, Answer) else await self._jobs.run(work)
        return RangeResponse.FromString(b"".join(answer.body)).kvs


def _checksum(kvs: Iterable[KeyValue]) -> int:
    return zlib.crc32(RangeResponse(kvs=kvs).SerializeToString())
