"""Sends the non-raft requests to other members: member lists, versions, promotions, leases and hashes.

Rules that hold here:

* Responses are untrusted. They are limited in size and parsed strictly, and a bad one raises CallFailed. The
  other documented errors are those that the remote member reported.
* A member's URLs are tried in turn, those that have failed last. The call fails only if all of them fail.
* It is safe to retry after CallFailed, because every request except a promotion is read-only or idempotent. A
  promotion with an unknown outcome raises a timeout error instead.
* Paths, bodies, statuses and texts are etcd's (server/etcdserver/cluster_util.go and corrupt.go,
  server/lease/leasehttp). Only the paths under `/pyetcd/` are our own.
"""

from __future__ import annotations

import asyncio
import base64
import hashlib
import json
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple, Protocol, TypeVar

from google.protobuf.message import DecodeError

from pyetcd import logs
from pyetcd.cluster.incarnation import UNKNOWN, Incarnation, parse_incarnation
from pyetcd.cluster.members import BadMember, Member, from_fields, member_id
from pyetcd.logs.gotext import GoValueError, parse_bool, parse_uint
from pyetcd.net.urls import Url, UrlError, parse_url
from pyetcd.peer.defrag import DEFRAG_STATE, DefragState
from pyetcd.peer.headers import header
from pyetcd.peer.lease_batch import LEASE_BATCH, MAY_WAIT, decode_numbers, encode_numbers
from pyetcd.peer.place_release import PLACE_RELEASE, Release, encode_release
from pyetcd.peer.prober import PROBING_PATH
from pyetcd.peer.wire import Unreachable
from pyetcd.proto import errors, strict
from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.proto.lease_pb2 import LeaseInternalRequest, LeaseInternalResponse
from pyetcd.proto.rpc_pb2 import (
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
    RangeRequest,
    RangeResponse,
    ResponseHeader,
)

MEMBERS: Final = "/members"
PROMOTE: Final = "/members/promote/"
HASH_KV: Final = "/members/hashkv"
VERSION: Final = "/version"
LEASES: Final = "/leases"
LEASES_INTERNAL: Final = "/leases/internal"
DOWNGRADE_ENABLED: Final = "/downgrade/enabled"
AUTOPILOT: Final = "/pyetcd/autopilot/"  # and the paths below it: see `autopilot.pleas`
COMPACTION: Final = "/pyetcd/compaction"
COMPARE: Final = "/pyetcd/compare"
FITNESS: Final = "/pyetcd/fitness"
LINKS: Final = "/pyetcd/links"
SURVEY: Final = "/pyetcd/survey"
OWN_HASH_KV: Final = "/pyetcd/hashkv"  # the same as HASH_KV, but it cannot stall a Go member
OUTVOTED: Final = b"outvoted"  # a body for COMPARE
UNDECIDED: Final = b"undecided"  # a response to it
CLUSTER_ID: Final = "X-Etcd-Cluster-Id"
INCARNATION: Final = "X-Pyetcd-Incarnation"
EMPTY: Final = "X-Pyetcd-Empty"  # the sender began empty, and has applied no client's write
DATABASE_BYTES: Final = "X-Pyetcd-Database-Bytes"
TOKEN_HASH: Final = "X-Pyetcd-Token-Hash"
LOG_STALL: Final = "X-Pyetcd-Log-Stall-Seconds"
DATABASE_STALL: Final = "X-Pyetcd-Database-Stall-Seconds"

ANSWER_BYTES_MAX: Final = 4 << 20
SHORT_ANSWER_BYTES_MAX: Final = 64 << 10
LEASE_ANSWER_BYTES_MAX: Final = 100 << 20  # a lease's keys

MISMATCH: Final = "cluster ID mismatch"
LEASE_BEHIND: Final = "waiting for node to catch up its applied index has timed out"
ID_NOT_FOUND: Final = "membership: ID not found"
NOT_A_LEARNER: Final = "membership: can only promote a learner member"

_RANGE_ANSWER_BYTES_MAX: Final = 100 << 20
_JSON: Final = ("Content-Type", "application/json")
_PROTOBUF: Final = ("Content-Type", "application/protobuf")
_INT64: Final = range(-(1 << 63), 1 << 63)

T = TypeVar("T")

_log = logs.get("peer")


class CallFailed(Exception):
    """A member sent no response, or an invalid one. The text is for the log."""


class Unanswered(CallFailed):
    """The request may have been sent, but no response arrived."""


class BadAnswer(CallFailed):
    """A response arrived, but its body is not of the expected form."""


class LeaseBehind(CallFailed):
    """The remote member has not applied all committed entries yet. The caller should retry."""

    def __init__(self) -> None:
        super().__init__(LEASE_BEHIND)


class OtherCluster(CallFailed):
    """The remote member belongs to another cluster."""

    def __init__(self) -> None:
        super().__init__(MISMATCH)


class NotPyetcd(CallFailed):
    """The remote member lacks a path of ours. It runs Go etcd."""


class BadClusterId(CallFailed):
    """The header that names the cluster cannot be read."""

    def __init__(self, header: str, why: str) -> None:
        super().__init__(why)
        self.header = header


class Response(Protocol):
    """An HTTP response from the wire. Header names are in lower case."""

    @property
    def status(self) -> int: ...
    @property
    def headers(self) -> Sequence[tuple[str, str]]: ...
    @property
    def body(self) -> bytes: ...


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


class Versions(NamedTuple):
    """A member's versions. Until they are set, `cluster` is "not_decided" and `storage` is "unknown"."""

    server: str
    cluster: str
    storage: str


class ClusterInfo(NamedTuple):
    """A cluster as one of its members describes it. Go etcd tells neither its incarnation nor its token."""

    id: int
    members: Sequence[Member]
    incarnation: Incarnation = UNKNOWN
    token_hash: str = ""  # of that member's --initial-cluster-token
    is_empty: bool = False  # see `EMPTY`
    database_bytes: int = 0  # the size of a snapshot from that member, if it tells

    @property
    def has_history(self) -> bool:
        """Whether it holds more than a founder's first entries. A member that is joining lists nobody."""
        return any(self.incarnation.is_restored or member.has_served for member in self.members)

    def has_token(self, token: str) -> bool:
        """Whether that member was started with this token, or a listed member was founded with it."""
        is_founder = (member.id == member_id(member.peer_urls or (), token) for member in self.members)
        return self.token_hash == token_hash(token) or any(is_founder)

    def member(self, id: int) -> Member | None:
        return next((member for member in self.members if member.id == id), None)


def token_hash(token: str) -> str:
    return hashlib.sha256(token.encode("utf-8", "replace")).hexdigest()[:16]


def has_served(lists: Sequence[ClusterInfo], id: int, founded: int | None = None) -> bool | None:
    """Return whether any list shows that the member `id` has served clients, or None if none can tell.

    `founded` is the ID of the cluster that started with this member. If it is given, only that cluster's
    lists can show that the member is new. They cannot show it once the cluster has removed the member,
    because the record of its service went with it.
    """
    if any(member.id == id and member.has_served for info in lists for member in info.members):
        return True
    own = [info for info in lists if founded in (None, info.id)]
    is_removed = founded is not None and any(info.has_history and not info.member(id) for info in own)
    if not own or is_removed:
        return None
    return False


class PeerHash(NamedTuple):
    """The hash of a member's keys up to `hash_revision`. `revision` is the member's revision at the time."""

    member_id: int
    revision: int
    hash: int
    compact_revision: int
    hash_revision: int


class PeerStalls(NamedTuple):
    """For how long a member's log and database have not advanced. What it does not tell is 0."""

    log_seconds: float
    database_seconds: float

    @property
    def seconds(self) -> float:
        return max(self.log_seconds, self.database_seconds)


class Survey(NamedTuple):
    """What a follower tells a leader that may be sick."""

    why_unfit: str  # to lead; empty if it is fit
    round_trips: Mapping[int, Sequence[float]]  # in seconds, by the other voters' IDs
    log_hangs: bool = False  # so it neither votes nor acknowledges


class Calls:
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
        members = _members(_json(response.body, ANSWER_BYTES_MAX))
        incarnation = parse_incarnation(header(response.headers, INCARNATION.lower()))
        token = header(response.headers, TOKEN_HASH.lower())
        is_empty = bool(header(response.headers, EMPTY.lower()))
        return ClusterInfo(
            _cluster_id(response), members, incarnation, token, is_empty, _database_bytes(response)
        )

    async def lists_by_url(self, urls: Iterable[str], timeout_seconds: float) -> dict[str, ClusterInfo]:
        """Ask all URLs at once, and return the member list of each that answers."""

        async def ask(url: str) -> tuple[str, ClusterInfo | None]:
            try:
                return url, await self.members(parse_url(url), timeout_seconds)
            except (CallFailed, UrlError):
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
        found = _fields(_json(response.body, SHORT_ANSWER_BYTES_MAX))
        return Versions(_text(found, "etcdserver"), _text(found, "etcdcluster"), _text(found, "storage"))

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
        text = _shown(response.body)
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
            return _members(_json(response.body, ANSWER_BYTES_MAX))
        except CallFailed:
            raise errors.TIMEOUT from None

    # Leases

    async def renew(self, url: Url, lease_id: int, timeout_seconds: float) -> int:
        """Ask the leader to renew a lease, and return its TTL in seconds.

        Raises CallFailed, LeaseBehind or LEASE_NOT_FOUND.
        """
        request = LeaseKeepAliveRequest(ID=lease_id)
        body = await self._ask_lessor(url, LEASES, request.SerializeToString(), timeout_seconds)
        answer = _message(LeaseKeepAliveResponse, body)
        if lease_id != answer.ID:
            raise CallFailed("lease: renew id mismatch")
        return answer.TTL

    async def renew_many(
        self, url: Url, leases: Sequence[int], timeout_seconds: float, may_wait: bool = False
    ) -> Sequence[int] | None:
        """Renew leases as `lease_batch` says. Return None if the leader is Go etcd. Raises CallFailed."""
        target, body = LEASE_BATCH + MAY_WAIT if may_wait else LEASE_BATCH, encode_numbers(leases)
        response = await self._ask(url, "POST", target, (), body, timeout_seconds=timeout_seconds)
        if response.status == 404:
            return None
        ttls = decode_numbers(response.body)
        if response.status != 200 or ttls is None or len(ttls) != len(leases):
            raise CallFailed(f"lease: unknown error({_shown(response.body)})")
        return ttls

    async def time_to_live(
        self, url: Url, lease_id: int, keys: bool, timeout_seconds: float
    ) -> LeaseTimeToLiveResponse:
        """Ask the leader for a lease's remaining TTL, and optionally its keys. The header is empty.

        Raises CallFailed, LeaseBehind or LEASE_NOT_FOUND.
        """
        request = LeaseInternalRequest(LeaseTimeToLiveRequest=LeaseTimeToLiveRequest(ID=lease_id, keys=keys))
        body = await self._ask_lessor(url, LEASES_INTERNAL, request.SerializeToString(), timeout_seconds)
        answer = _message(LeaseInternalResponse, body).LeaseTimeToLiveResponse
        if lease_id != answer.ID:
            raise CallFailed("lease: TTL id mismatch")
        return answer

    async def _ask_lessor(self, url: Url, path: str, body: bytes, timeout_seconds: float) -> bytes:
        response = await self._ask(url, "POST", path, (_PROTOBUF,), body, timeout_seconds=timeout_seconds)
        if len(response.body) > LEASE_ANSWER_BYTES_MAX:
            raise CallFailed(f"lease: response body exceeds {LEASE_ANSWER_BYTES_MAX} bytes limit")
        if response.status == 408:
            raise LeaseBehind
        if response.status == 404:
            raise errors.LEASE_NOT_FOUND
        if response.status != 200:
            raise CallFailed(f"lease: unknown error({_shown(response.body)})")
        return response.body

    async def release_place(self, url: Url, place: Release, timeout_seconds: float) -> None:
        """Ask the leader to release a place. Go etcd does nothing. Raises CallFailed or TIMEOUT."""
        body = encode_release(place)
        response = await self._ask(url, "POST", PLACE_RELEASE, (), body, timeout_seconds=timeout_seconds)
        if response.status == 503:
            raise errors.TIMEOUT

    # Hashes

    async def hash_kv(self, url: Url, cluster_id: int, revision: int, timeout_seconds: float) -> PeerHash:
        """Fetch the hash of a member's keys at `revision`, where 0 means the latest.

        A Go member answers nothing else meanwhile. Raises CallFailed, OtherCluster, COMPACTED or
        FUTURE_REVISION.
        """
        return await self._hash_kv(url, HASH_KV, cluster_id, revision, timeout_seconds)

    async def hash_kv_of_pyetcd(
        self, url: Url, cluster_id: int, revision: int, timeout_seconds: float
    ) -> PeerHash:
        """Like `hash_kv`, but a Go member computes nothing, and NotPyetcd is raised."""
        return await self._hash_kv(url, OWN_HASH_KV, cluster_id, revision, timeout_seconds)

    async def _hash_kv(
        self, url: Url, path: str, cluster_id: int, revision: int, timeout_seconds: float
    ) -> PeerHash:
        body = json.dumps({"revision": revision} if revision else {}, separators=(",", ":")).encode()
        headers = (_JSON, (CLUSTER_ID, f"{cluster_id:x}"))
        response = await self._ask(url, "GET", path, headers, body, timeout_seconds=timeout_seconds)
        if response.status == 404 and path == OWN_HASH_KV:
            raise NotPyetcd("not compared, because a Go member answers nothing while it hashes")
        text = _shown(response.body)
        if response.status == 400:
            for error in (errors.COMPACTED, errors.FUTURE_REVISION):
                if error.message.removeprefix("etcdserver: ") in text:
                    raise error
        if response.status == 412 and MISMATCH in text:
            raise OtherCluster
        if response.status != 200:
            raise CallFailed(f"unknown error: {text}")
        found = _fields(_json(response.body, SHORT_ANSWER_BYTES_MAX))
        header = _fields(found.get("header", {}))
        return PeerHash(
            _integer(header, "member_id", range(1 << 64)),
            _integer(header, "revision", _INT64),
            _integer(found, "hash", range(1 << 32)),
            _integer(found, "compact_revision", _INT64),
            _integer(found, "hash_revision", _INT64),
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
            raise CallFailed(f"{url.text} refuses a read: {_shown(response.body)}")
        try:
            return _range_response(_fields(_json(response.body, _RANGE_ANSWER_BYTES_MAX)))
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

    async def leaves_compaction(self, url: Url, timeout_seconds: float) -> bool:
        """Whether a member says that no flag sets its compaction. Go etcd cannot. Raises CallFailed."""
        response = await self._ask(url, "GET", COMPACTION, timeout_seconds=timeout_seconds)
        return (response.status, response.body) == (200, b"unset")

    async def why_unfit_to_lead(self, member: Member, timeout_seconds: float) -> str:
        """Ask a member why it should not lead now. Return an empty string if it sees no reason."""

        async def ask(url: Url) -> Response:
            return await self._ask(url, "GET", FITNESS, timeout_seconds=timeout_seconds)

        try:
            response = await self._anywhere(member, FITNESS, ask)
        except CallFailed as error:
            return str(error)
        if response.status == 200:
            return ""
        return _shown(response.body).strip() or f"it answers with the status {response.status}"

    async def linked_ids(self, member: Member, timeout_seconds: float) -> Sequence[int] | None:
        """Ask a member to which others it is connected. Go etcd cannot tell, which gives None.

        Raises CallFailed.
        """

        async def ask(url: Url) -> Response:
            return await self._ask(url, "GET", LINKS, timeout_seconds=timeout_seconds)

        response = await self._anywhere(member, LINKS, ask)
        if response.status == 404:
            return None
        with suppress(ValueError):
            if response.status == 200:
                return [parse_id(text) for text in response.body.decode().split()]
        raise CallFailed(f"it does not list its links: {_shown(response.body).strip()}")

    async def survey(self, member: Member, timeout_seconds: float) -> Survey:
        """Have a member time its round trips to the other voters. Raises CallFailed."""

        async def ask(url: Url) -> Response:
            return await self._ask(url, "POST", SURVEY, timeout_seconds=timeout_seconds)

        response = await self._anywhere(member, SURVEY, ask)
        if response.status != 200:
            raise CallFailed(f"it makes no survey: {_shown(response.body).strip()}")
        found = _fields(_json(response.body, SHORT_ANSWER_BYTES_MAX))
        log_hangs = found.get("log_hangs", False)
        if not isinstance(log_hangs, bool):
            raise CallFailed(f"log_hangs is a {type(log_hangs).__name__}")
        return Survey(_text(found, "unfit"), _round_trips(found.get("seconds")), log_hangs)

    async def stalls(self, member: Member, timeout_seconds: float) -> PeerStalls:
        """Ask a member for the stalls of its disks. Raises CallFailed."""

        async def ask(url: Url) -> Response:
            return await self._ask(url, "GET", MEMBERS + "?stalls", timeout_seconds=timeout_seconds)

        response = await self._anywhere(member, MEMBERS, ask)
        return PeerStalls(_seconds(response, LOG_STALL), _seconds(response, DATABASE_STALL))

    async def answers_probe(self, member: Member, timeout_seconds: float) -> bool:
        """Send etcd's probe to a member's best URL, and return whether it is answered."""
        for text in self.urls_of(member)[:1]:
            with suppress(CallFailed, UrlError):
                url = parse_url(text)
                return (
                    await self._ask(url, "GET", PROBING_PATH, timeout_seconds=timeout_seconds)
                ).status == 200
        return False

    async def ask_to_compare(self, member: Member, timeout_seconds: float, *, is_outvoted: bool) -> bool:
        """Ask a member to compare its data with the others'. A Go member does not.

        `is_outvoted` tells the member that a quorum agrees on other data. Return whether it reports that its
        last comparison showed a difference, and no quorum that agrees.
        """
        body = OUTVOTED if is_outvoted else b""

        async def ask(url: Url) -> Response:
            return await self._ask(url, "POST", COMPARE, body=body, timeout_seconds=timeout_seconds)

        try:
            response = await self._anywhere(member, COMPARE, ask)
        except CallFailed:
            return False
        return response.status == 200 and response.body == UNDECIDED

    async def defrag_states(
        self, members: Iterable[Member], timeout_seconds: float
    ) -> Mapping[int, DefragState]:
        """Return the states by member ID. Go members and members that do not respond are left out."""
        found: dict[int, DefragState] = {}
        for member in members:
            for text in self.urls_of(member):
                with suppress(CallFailed, UrlError, ValueError):
                    url = parse_url(text)
                    response = await self._ask(url, "GET", DEFRAG_STATE, timeout_seconds=timeout_seconds)
                    found[member.id] = DefragState(response.body)
                    break
        return found

    async def _anywhere(self, member: Member, path: str, ask: Callable[[Url], Awaitable[T]]) -> T:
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


# Parsing responses


def _shown(body: bytes) -> str:
    """Truncate a response body for use in an error text."""
    return body[:1000].decode("utf-8", "replace")


def _json(body: bytes, bytes_max: int) -> object:
    if len(body) > bytes_max:
        raise BadAnswer(f"the answer has {len(body)} bytes, more than {bytes_max}")
    try:
        found: object = json.loads(body.decode("utf-8", "replace"))
    except (ValueError, RecursionError) as error:
        raise BadAnswer(f"the answer is not JSON: {error}") from None
    return found


def _fields(found: object) -> Mapping[str, object]:
    """Return an object's fields as Go reads them: names ignore case, and null counts as absent."""
    if not isinstance(found, dict):
        raise BadAnswer(f"the answer is a JSON {type(found).__name__}, not an object")
    return {str(name).lower(): value for name, value in found.items() if value is not None}


def _text(found: Mapping[str, object], name: str) -> str:
    value = found.get(name, "")
    if not isinstance(value, str):
        raise BadAnswer(f"{name} is a {type(value).__name__}")
    return value


def _integer(found: Mapping[str, object], name: str, allowed: range) -> int:
    value = found.get(name, 0)
    if type(value) is not int or value not in allowed:
        raise BadAnswer(f"{name} is not an integer in the allowed range")
    return value


def _members(found: object) -> Sequence[Member]:
    if found is None:  # Go's empty list
        return ()
    if not isinstance(found, list):
        raise BadAnswer(f"the answer is a JSON {type(found).__name__}, not a list")
    try:
        return tuple(from_fields(each)[0] for each in found)
    except BadMember as error:
        raise BadAnswer(f"the answer has an invalid member: {error}") from None


def _round_trips(found: object) -> Mapping[int, Sequence[float]]:
    round_trips = {}
    for id, times in _fields(found).items():
        if not isinstance(times, list) or not all(type(each) is float and each >= 0 for each in times):
            raise CallFailed(f"the round trips to {id} are not a list of seconds")
        try:
            round_trips[parse_id(id)] = times
        except ValueError as error:
            raise CallFailed(str(error)) from None
    return round_trips


def _range_response(found: Mapping[str, object]) -> RangeResponse:
    """Convert the gateway's JSON, which has numbers as text. Raises ValueError or CallFailed."""

    def number(fields: Mapping[str, object], name: str) -> int:
        return int(_text(fields, name) or 0)

    listed = found.get("kvs", [])
    if not isinstance(listed, list):
        raise ValueError("kvs is not a list")
    kvs = [
        KeyValue(
            key=base64.b64decode(_text(kv, "key")),
            value=base64.b64decode(_text(kv, "value")),
            create_revision=number(kv, "create_revision"),
            mod_revision=number(kv, "mod_revision"),
            version=number(kv, "version"),
            lease=number(kv, "lease"),
        )
        for kv in map(_fields, listed)
    ]
    told = _fields(found.get("header", {}))
    numbers = {name: number(told, name) for name in ("cluster_id", "member_id", "revision")}
    return RangeResponse(header=ResponseHeader(**numbers), kvs=kvs)


def _database_bytes(response: Response) -> int:
    try:
        return int(header(response.headers, DATABASE_BYTES.lower()))
    except ValueError:
        return 0


def _seconds(response: Response, name: str) -> float:
    """Read a header such as "2.5". Return 0 if it is absent or malformed."""
    text = header(response.headers, name.lower())
    return float(text) if text.replace(".", "", 1).isdecimal() else 0.0


def _cluster_id(response: Response) -> int:
    text = next((value for name, value in response.headers if name.lower() == CLUSTER_ID.lower()), "")
    try:
        return parse_id(text)
    except ValueError as error:
        raise BadClusterId(text, str(error)) from None


def parse_id(text: str) -> int:
    """Parse a hexadecimal ID as Go's strconv does, or raise ValueError with Go's text."""
    return parse_uint(text, base=16)


M = TypeVar("M", LeaseKeepAliveResponse, LeaseInternalResponse)


def _message(kind: type[M], body: bytes) -> M:
    try:
        return strict.parse(kind, body)
    except DecodeError as error:
        raise CallFailed(f'lease: {error}. data = "{_shown(body)}"') from None
