"""Sends etcd's non-raft requests to other members: member lists, versions, promotions, leases and hashes.

Rules that hold here:

* Responses are untrusted. They are limited in size and parsed strictly, and a bad one raises CallFailed. The
  other documented errors are those that the remote member reported.
* A member's URLs are tried in turn, those that have failed last. The call fails only if all of them fail.
* It is safe to retry after CallFailed, because every request except a promotion is read-only or idempotent. A
  promotion with an unknown outcome raises a timeout error instead.
* Paths, bodies, statuses and texts are etcd's (server/etcdserver/cluster_util.go and corrupt.go,
  server/lease/leasehttp). `calls.py` adds our own requests.
"""

from __future__ import annotations

import asyncio
import base64
import json
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final, Protocol

from pyetcd.base import logs
from pyetcd.base.gotext import GoValueError, parse_bool
from pyetcd.member.peer.answers import (
    BadAnswer,
    CallFailed,
    ClusterInfo,
    LeaseBehind,
    NotPyetcd,
    OtherCluster,
    PeerHash,
    Response,
    Unanswered,
    Versions,
    has_served,
)
from pyetcd.member.peer.headers import Headers, header
from pyetcd.member.peer.parsing import (
    ANSWER_BYTES_MAX,
    SHORT_ANSWER_BYTES_MAX,
    cluster_id_of,
    database_bytes_of,
    fields_of,
    integer_field,
    parse_json,
    parse_members,
    parse_message,
    parse_range,
    shown,
    text_field,
)
from pyetcd.member.peer.prober import PROBING_PATH
from pyetcd.member.peer.protocol import (
    CLUSTER_ID,
    DOWNGRADE_ENABLED,
    EMPTY,
    HASH_KV,
    INCARNATION,
    LATEST,
    LEASES,
    LEASES_INTERNAL,
    MEMBERS,
    MISMATCH,
    NOT_A_LEARNER,
    OWN_HASH_KV,
    PROMOTE,
    TOKEN_HASH,
    VERSION,
)
from pyetcd.member.peer.wire import Unreachable
from pyetcd.member.peer.witness import Witness
from pyetcd.net.urls import Url, UrlError, parse_url
from pyetcd.proto import errors
from pyetcd.proto.lease_pb2 import LeaseInternalRequest, LeaseInternalResponse
from pyetcd.proto.rpc_pb2 import (
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
    RangeRequest,
    RangeResponse,
)
from pyetcd.store.cluster.incarnation import parse_incarnation
from pyetcd.store.cluster.members import Member

LEASE_ANSWER_BYTES_MAX: Final = 100 << 20  # a lease's keys
_RANGE_ANSWER_BYTES_MAX: Final = 100 << 20
_JSON: Final = ("Content-Type", "application/json")
_PROTOBUF: Final = ("Content-Type", "application/protobuf")
_INT64: Final = range(-(1 << 63), 1 << 63)


_log = logs.get("peer")


class Requests(Protocol):
    """The part of the wire that is needed here."""

    async def request(
        self,
        url: Url,
        method: str,
        path: str,
        headers: Sequence[tuple[str, str]] = (),
        body: bytes = b"",
        *,
        timeout_seconds: float,
    ) -> Response:
        """Return the complete response, whatever its status. Raises peer.wire.Unreachable."""


class EtcdCalls:
    """A client for other members. `timeout_seconds` applies to each single request.

    `rank` is `UrlOrder.rank`. Without it, URLs are tried as they are listed.
    """

    def __init__(self, requests: Requests, rank: Callable[[str], int] = lambda url: 0) -> None:
        self._requests = requests
        self._rank = rank

    def urls_of(self, member: Member) -> list[str]:
        """Return a member's peer URLs in the order in which to try them."""
        return sorted(member.peer_urls or (), key=self._rank)

    # The cluster

    async def members(self, url: Url, timeout_seconds: float) -> ClusterInfo:
        """Fetch the cluster ID and the member list, which may still be empty. Raises CallFailed."""
        response = await self._ask(url, "GET", MEMBERS, timeout_seconds=timeout_seconds)
        members = parse_members(parse_json(response.body, ANSWER_BYTES_MAX))
        incarnation = parse_incarnation(header(response.headers, INCARNATION.lower()))
        token = header(response.headers, TOKEN_HASH.lower())
        is_empty = bool(header(response.headers, EMPTY.lower()))
        return ClusterInfo(
            cluster_id_of(response), members, incarnation, token, is_empty, database_bytes_of(response)
        )

    async def lists_by_url(self, urls: Iterable[str], timeout_seconds: float) -> dict[str, ClusterInfo]:
        """Ask all URLs at once, and return the member list of each that answers."""

        async def ask(url: str) -> tuple[str, ClusterInfo | None]:
            try:
                return url, await self.members(parse_url(url), timeout_seconds)
            except CallFailed, UrlError:
                return url, None

        return {url: info for url, info in await asyncio.gather(*map(ask, urls)) if info is not None}

    async def lists_of(self, members: Iterable[Member], timeout_seconds: float) -> dict[str, ClusterInfo]:
        """Like `lists_by_url`, but return at most one list from each member."""
        urls = sorted({member.peer_urls or () for member in members})
        answers = await asyncio.gather(*(self.lists_by_url(each, timeout_seconds) for each in urls))
        return dict(next(iter(each.items())) for each in answers if each)

    async def lists(self, urls: Iterable[str], timeout_seconds: float) -> list[ClusterInfo]:
        return list((await self.lists_by_url(urls, timeout_seconds)).values())

    async def is_known(
        self, urls: Iterable[Url], member_id: int, timeout_seconds: float, founded: int | None = None
    ) -> bool | None:
        """Ask all URLs at once whether `member_id` has ever served clients. See `has_served`."""
        return has_served(await self.lists((url.text for url in urls), timeout_seconds), member_id, founded)

    async def version(self, url: Url, timeout_seconds: float) -> Versions:
        """Fetch a member's versions. Raises CallFailed."""
        response = await self._ask(url, "GET", VERSION, timeout_seconds=timeout_seconds)
        found = fields_of(parse_json(response.body, SHORT_ANSWER_BYTES_MAX))
        if refusal := text_field(found, "message"):  # of a process that does not run the member
            raise BadAnswer(refusal)
        return Versions(
            text_field(found, "etcdserver"), text_field(found, "etcdcluster"), text_field(found, "storage")
        )

    async def downgrade_enabled(self, url: Url, timeout_seconds: float) -> bool:
        """Ask whether a downgrade is enabled. Raises CallFailed."""
        response = await self._ask(url, "GET", DOWNGRADE_ENABLED, timeout_seconds=timeout_seconds)
        text = response.body[:SHORT_ANSWER_BYTES_MAX].decode("utf-8", "replace")
        try:
            return parse_bool(text)
        except GoValueError as error:
            raise BadAnswer(str(error)) from None

    async def promote(
        self, url: Url, member_id: int, timeout_seconds: float, token: str | None = None
    ) -> Sequence[Member]:
        """Ask the leader to promote a learner, and return the resulting members.

        CallFailed, MEMBER_NOT_FOUND, MEMBER_NOT_LEARNER and LEARNER_NOT_READY mean that it was not promoted.
        After TIMEOUT or TIMEOUT_CONNECTION_LOST the outcome is unknown.
        """
        headers = (("Authorization", token),) if token else ()
        try:
            response = await self._ask(
                url, "POST", f"{PROMOTE}{member_id}", headers, timeout_seconds=timeout_seconds
            )
        except Unanswered:
            raise errors.TIMEOUT_CONNECTION_LOST from None
        if response.status == 404:
            raise errors.MEMBER_NOT_FOUND
        text = shown(response.body)
        if response.status == 412:
            for error, said in (
                (errors.LEARNER_NOT_READY, errors.LEARNER_NOT_READY.message),
                (errors.MEMBER_NOT_LEARNER, NOT_A_LEARNER),
            ):
                if said in text:
                    raise error
        if response.status == 503:  # the member is not serving yet, or is overloaded
            raise CallFailed(f"member promote: unknown error({text})")
        if response.status != 200:
            raise errors.TIMEOUT
        try:
            return parse_members(parse_json(response.body, ANSWER_BYTES_MAX))
        except CallFailed:
            raise errors.TIMEOUT from None

    # Leases

    async def renew(self, url: Url, lease_id: int, timeout_seconds: float) -> int:
        """Ask the leader to renew a lease, and return its TTL in seconds.

        Raises CallFailed, LeaseBehind or LEASE_NOT_FOUND.
        """
        request = LeaseKeepAliveRequest(ID=lease_id)
        body = await self._ask_lessor(url, LEASES, request.SerializeToString(), timeout_seconds)
        answer = parse_message(LeaseKeepAliveResponse, body)
        if lease_id != answer.ID:
            raise CallFailed("lease: renew id mismatch")
        return answer.TTL

    async def time_to_live(
        self, url: Url, lease_id: int, keys: bool, timeout_seconds: float, witness: Witness | None = None
    ) -> LeaseTimeToLiveResponse:
        """Ask the leader for a lease's remaining TTL, and optionally its keys. The header is empty.

        Raises CallFailed, LeaseBehind or LEASE_NOT_FOUND.
        """
        request = LeaseInternalRequest(LeaseTimeToLiveRequest=LeaseTimeToLiveRequest(ID=lease_id, keys=keys))
        headers = witness.headers() if witness else ()
        body = await self._ask_lessor(
            url, LEASES_INTERNAL, request.SerializeToString(), timeout_seconds, headers
        )
        answer = parse_message(LeaseInternalResponse, body).LeaseTimeToLiveResponse
        if lease_id != answer.ID:
            raise CallFailed("lease: TTL id mismatch")
        return answer

    async def _ask_lessor(
        self, url: Url, path: str, body: bytes, timeout_seconds: float, headers: Headers = ()
    ) -> bytes:
        response = await self._ask(
            url, "POST", path, (_PROTOBUF, *headers), body, timeout_seconds=timeout_seconds
        )
        if len(response.body) > LEASE_ANSWER_BYTES_MAX:
            raise CallFailed(f"lease: response body exceeds {LEASE_ANSWER_BYTES_MAX} bytes limit")
        if response.status == 408:
            raise LeaseBehind
        if response.status == 404:
            raise errors.LEASE_NOT_FOUND
        if response.status != 200:
            raise CallFailed(f"lease: unknown error({shown(response.body)})")
        return response.body

    # Hashes

    async def hash_kv(self, url: Url, cluster_id: int, revision: int, timeout_seconds: float) -> PeerHash:
        """Fetch the hash of a member's keys at `revision`, where 0 means the latest.

        A Go member answers nothing else meanwhile. Raises CallFailed, OtherCluster, COMPACTED or
        FUTURE_REVISION.
        """
        return await self._hash_kv(url, HASH_KV, cluster_id, revision, timeout_seconds)

    async def _hash_kv(
        self, url: Url, path: str, cluster_id: int, revision: int, timeout_seconds: float
    ) -> PeerHash:
        body = json.dumps({"revision": revision} if revision else {}, separators=(",", ":")).encode()
        headers = [_JSON, (CLUSTER_ID, f"{cluster_id:x}")]
        if path == OWN_HASH_KV and not revision:
            headers.append((LATEST, "1"))
        response = await self._ask(url, "GET", path, headers, body, timeout_seconds=timeout_seconds)
        if response.status == 404 and path == OWN_HASH_KV:
            raise NotPyetcd("not compared, because a Go member answers nothing while it hashes")
        text = shown(response.body)
        if response.status == 400:
            for error in (errors.COMPACTED, errors.FUTURE_REVISION):
                if error.message.removeprefix("etcdserver: ") in text:
                    raise error
        if response.status == 412 and MISMATCH in text:
            raise OtherCluster
        if response.status != 200:
            raise CallFailed(f"unknown error: {text}")
        found = fields_of(parse_json(response.body, SHORT_ANSWER_BYTES_MAX))
        header = fields_of(found.get("header", {}))
        return PeerHash(
            integer_field(header, "member_id", range(1 << 64)),
            integer_field(header, "revision", _INT64),
            integer_field(found, "hash", range(1 << 32)),
            integer_field(found, "compact_revision", _INT64),
            integer_field(found, "hash_revision", _INT64),
        )

    async def read_keys(self, url: Url, request: RangeRequest, timeout_seconds: float) -> RangeResponse:
        """Read a range through the JSON gateway at a member's client URL. Raises CallFailed."""
        asked = {
            "key": base64.b64encode(request.key).decode(),
            "range_end": base64.b64encode(request.range_end).decode(),
            "revision": request.revision,
            "limit": request.limit,
        }
        body = json.dumps(asked).encode()
        response = await self._ask(
            url, "POST", "/v3/kv/range", (_JSON,), body, timeout_seconds=timeout_seconds
        )
        if response.status != 200:
            raise CallFailed(f"{url.text} refuses a read: {shown(response.body)}")
        try:
            return parse_range(fields_of(parse_json(response.body, _RANGE_ANSWER_BYTES_MAX)))
        except ValueError as error:
            raise CallFailed(f"the answer is not a range: {error}") from None

    # Requests that try each URL of a member

    async def version_of(self, member: Member, timeout_seconds: float) -> Versions:
        """If every URL fails, raise the last CallFailed."""
        return await self._anywhere(member, VERSION, lambda url: self.version(url, timeout_seconds))

    async def downgrade_enabled_of(self, member: Member, timeout_seconds: float) -> bool:
        """If every URL fails, raise the last CallFailed."""
        return await self._anywhere(
            member, DOWNGRADE_ENABLED, lambda url: self.downgrade_enabled(url, timeout_seconds)
        )

    async def versions_of(
        self, members: Iterable[Member], timeout_seconds: float
    ) -> Mapping[int, Versions | None]:
        """Return the versions by member ID, with None for members that did not respond."""
        found: dict[int, Versions | None] = {}
        for member in members:
            try:
                found[member.id] = await self.version_of(member, timeout_seconds)
            except CallFailed as error:
                _log.warn("failed to get version", {"remote-member-id": member.hex_id, "error": str(error)})
                found[member.id] = None
        return found

    async def is_downgrading(self, members: Iterable[Member], timeout_seconds: float) -> bool:
        """Whether the first of these members that answers says that a downgrade is enabled.

        The answer needs a quorum, which may need the caller. So all are asked at once, to time out together.
        """

        async def ask(member: Member) -> bool | None:
            try:
                return await self.downgrade_enabled_of(member, timeout_seconds)
            except CallFailed as error:
                fields = {"remote-member-id": member.hex_id, "error": str(error)}
                _log.warn("failed to get downgrade enabled status", fields)
                return None

        questions = [asyncio.create_task(ask(member)) for member in members]
        try:
            for answer in asyncio.as_completed(questions):
                if (enabled := await answer) is not None:
                    return enabled
            return False
        finally:
            for question in questions:
                question.cancel()

    async def answers_probe(self, member: Member, timeout_seconds: float) -> bool:
        """Send etcd's probe to a member's best URL, and return whether it is answered."""
        for text in self.urls_of(member)[:1]:
            with suppress(CallFailed, UrlError):
                url = parse_url(text)
                return (
                    await self._ask(url, "GET", PROBING_PATH, timeout_seconds=timeout_seconds)
                ).status == 200
        return False

    async def _anywhere[T](self, member: Member, path: str, ask: Callable[[Url], Awaitable[T]]) -> T:
        failure = CallFailed(f"member {member.hex_id} has no peer URLs")
        try:
            for text in self.urls_of(member):
                try:
                    return await ask(parse_url(text))
                except UrlError as error:
                    failure = CallFailed(str(error))
                except CallFailed as error:
                    failure = error
                fields = {"address": text + path, "remote-member-id": member.hex_id, "error": str(failure)}
                if not isinstance(failure, BadAnswer):
                    _log.warn("failed to reach the peer URL", fields)
                elif path == DOWNGRADE_ENABLED:
                    _log.warn("failed to convert response", fields)
                else:
                    _log.warn("failed to unmarshal response", fields)
            raise failure
        finally:
            del failure  # its traceback holds this frame

    async def _ask(
        self,
        url: Url,
        method: str,
        path: str,
        headers: Sequence[tuple[str, str]] = (),
        body: bytes = b"",
        *,
        timeout_seconds: float,
    ) -> Response:
        try:
            return await self._requests.request(
                url, method, path, headers, body, timeout_seconds=timeout_seconds
            )
        except Unreachable as error:
            failed = Unanswered if error.has_left else CallFailed
            raise failed(f"{method.capitalize()} {logs.quote(url.text + path)}: {error}") from None
