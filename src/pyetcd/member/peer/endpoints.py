"""Serves the non-raft requests of other members: member lists, versions, promotions, leases and hashes.

Rules that hold here:

* Methods, statuses, headers and bodies are etcd's, byte for byte (server/etcdserver/api/etcdhttp/peer.go,
  corrupt.go, server/lease/leasehttp). Clean paths are routed as by Go's ServeMux; unclean ones get 404.
  Only the paths under `/pyetcd/` are our own.
* Requests are untrusted. They are parsed strictly, and a bad one gets an error response.
* No permission is checked here. `server/api/routes.py` says who may use each path, and the port's guard
  enforces that. A promotion's token is passed on to the member, which may have to forward it.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol
from urllib.parse import unquote

from google.protobuf.message import DecodeError

from pyetcd.base import logs
from pyetcd.member.peer.answers import LinkReport, PeerHash, Versions
from pyetcd.member.peer.defrag import DEFRAG_STATE, DefragState
from pyetcd.member.peer.lease_batch import LEASE_BATCH, MAY_WAIT, decode_numbers, encode_numbers
from pyetcd.member.peer.lock_key_release import PLACE_RELEASE, Release, decode_release
from pyetcd.member.peer.protocol import (
    CLUSTER_ID,
    COMPACTION,
    COMPARE,
    DOWNGRADE_ENABLED,
    FITNESS,
    HASH_KV,
    ID_NOT_FOUND,
    LATEST,
    LEASE_BEHIND,
    LEASES,
    LEASES_INTERNAL,
    LINKS,
    MEMBERS,
    MISMATCH,
    NOT_A_LEARNER,
    OUTVOTED,
    OWN_HASH_KV,
    PROMOTE,
    SURVEY,
    UNDECIDED,
    VERSION,
)
from pyetcd.member.peer.witness import Witness, parse_witness
from pyetcd.proto import errors, strict
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.lease_pb2 import LeaseInternalRequest, LeaseInternalResponse
from pyetcd.proto.rpc_pb2 import LeaseKeepAliveRequest, LeaseKeepAliveResponse
from pyetcd.store.cluster import gojson
from pyetcd.store.cluster.members import Member, to_json

if TYPE_CHECKING:
    from pyetcd._native import HttpRequest, Meta

APPLY_TIMEOUT_SECONDS: Final = 1.0
MEMBERS_BEHIND: Final = "the members are not known yet: there are committed entries to apply"
LEASE_REQUEST_BYTES_MAX: Final = 64 << 10
LEASE_NOT_FOUND: Final = "lease not found"
NOT_PRIMARY: Final = "not a primary lessor"

Headers = tuple[tuple[str, str], ...]
Response = tuple[int, Headers, bytes]

_TEXT: Final[Headers] = (
    ("Content-Type", "text/plain; charset=utf-8"),
    ("X-Content-Type-Options", "nosniff"),
)
_JSON: Final = ("Content-Type", "application/json")
_PROTOBUF: Final = ("Content-Type", "application/protobuf")
_EXPECTED: Final = (
    "etcdserver: request timed out, possibly due to previous leader failure",
    "etcdserver: request timed out, possibly due to connection lost",
    errors.MEMBER_NOT_ENOUGH_STARTED.message,
    errors.UNHEALTHY.message,
)

_log = logs.get("peer")


class NotPrimary(Exception):
    """This member is not the leader, so it does not know the remaining TTL of leases."""


class LeaseLife(NamedTuple):
    """The leader's view of a lease. Times are whole seconds, and `keys` is filled only on request."""

    ttl: int
    granted_ttl: int
    keys: Sequence[bytes] = ()


class Serving(Protocol):
    """The operations that a member offers to its peers. All are called from the loop."""

    @property
    def cluster_id(self) -> int: ...

    def members(self) -> Sequence[Member]:
        """Return the current members, sorted by ID."""

    def versions(self) -> Versions:
        """Return this member's server, cluster and storage versions."""

    async def promote(self, member_id: int, token: str | None) -> Sequence[Member]:
        """Promote a learner with the client's token, here or at the leader. Return the resulting members, or
        raise EtcdError."""

    @property
    def is_caught_up(self) -> bool:
        """Whether all committed entries are applied."""

    async def catch_up(self) -> None:
        """Wait until the current commit index is applied. May be cancelled or raise TimeoutError."""

    async def renew(self, lease_id: int) -> int:
        """Renew a lease and return its TTL in seconds, unless a committed entry revokes it. Raises
        LEASE_NOT_FOUND, NotPrimary or TIMEOUT."""

    def renew_at_once(self, lease_id: int) -> int:
        """Renew a lease if that needs no waiting. Return its TTL, 0 if it does not exist, or else
        ASK_AGAIN or ASK_PATIENTLY."""

    async def renew_all(self, leases: Sequence[int]) -> Sequence[int]:
        """Renew leases side by side. Return for each its TTL, 0 if it does not exist, or ASK_AGAIN if its
        wait has failed, or the others have held its answer up. Raises NotPrimary."""

    def renew_without_waiting(self, lease_id: int) -> int:
        """Renew a lease and return its TTL, or 0. Unlike `renew_at_once`, it then begins nothing."""

    async def time_to_live(self, lease_id: int, keys: bool, witness: Witness | None = None) -> LeaseLife:
        """Look up a lease as a linearizable read. Raises LEASE_NOT_FOUND or NotPrimary."""

    async def release_lock_key(self, release: Release) -> None:
        """As leader, release an abandoned lock key. Raises EtcdError."""

    async def hash_kv(self, revision: int, as_etcd: bool) -> PeerHash:
        """Hash the keys at `revision`, where 0 means the latest. Raises COMPACTED or FUTURE_REVISION.

        With `as_etcd`, 0 means a compaction at that revision while its hash is kept. Go etcd and pyetcd 0.8.0
        take that hash for their own latest one, and raise CORRUPT against a follower that gives another.
        """

    async def downgrade_enabled(self) -> bool:
        """Return the downgrade state after a linearizable read. Raises EtcdError."""

    def defrag_state(self) -> DefragState:
        """Return whether this member defragments, or waits for its turn."""

    def chooses_compaction(self) -> bool:
        """Return whether a flag sets this member's automatic compaction, or turns it off."""

    async def why_unfit_to_lead(self) -> str:
        """Return why this member should not get the leadership now, or an empty string."""

    def linked_ids(self) -> Sequence[int]:
        """Return the members to which this one is connected."""

    async def survey(self) -> LinkReport:
        """Time the round trips to the other voters, which takes some seconds."""


class PeerHandlers:
    """Answers requests of other members for a `Serving`. `about` gives more headers for the member list."""

    def __init__(
        self,
        serving: Serving,
        about: Callable[[], Sequence[tuple[str, str]]],
        compare_soon: Callable[[bool], bool],
    ) -> None:
        self._compare_soon = compare_soon
        self._serving = serving
        self._about = about
        self._paths: Mapping[str, Callable[[HttpRequest, Meta], Awaitable[Response]]] = {
            MEMBERS: self.members,
            HASH_KV: self.hash_kv,
            OWN_HASH_KV: self.hash_kv,
            VERSION: self.version,
            LEASES: self.renew,
            LEASE_BATCH: self.renew_many,
            LEASES_INTERNAL: self.time_to_live,
            PLACE_RELEASE: self.release_lock_key,
            DOWNGRADE_ENABLED: self.downgrade_enabled,
            DEFRAG_STATE: self.defrag_state,
            COMPACTION: self.compaction,
            COMPARE: self.compare,
            FITNESS: self.fitness,
            LINKS: self.links,
            SURVEY: self.survey,
        }

    async def handle(self, request: HttpRequest, meta: Meta) -> Response:
        """Route a non-raft request, and return its status, extra headers and body."""
        path = path_of(request)
        handler = self._paths.get(path)
        if handler is not None:
            try:
                return await handler(request, meta)
            except errors.STOPPED as error:
                return _error(503, error.message)
        if path.startswith(PROMOTE):
            return await self.promote(request, meta)
        return _error(404, "404 page not found")

    def shortcut(self, request: HttpRequest) -> Response | None:
        """Answer a renewal that succeeds without waiting, and leave anything else to `handle`.

        That saves a task, which is about a quarter of the loop's work for the renewal.
        """
        if request.target != LEASES:
            return None
        asked = _lease_request(request, LeaseKeepAliveRequest)
        if isinstance(asked, tuple):
            return None
        ttl = self._serving.renew_without_waiting(asked.ID)
        return _renewed(asked.ID, ttl) if ttl else None

    async def members(self, request: HttpRequest, meta: Meta) -> Response:
        if request.method != "GET":
            return _not_allowed("GET")
        if request.target.endswith("?stalls"):  # a hung log never catches up
            return 200, (self._cluster(), *self._about()), b""
        # A member that lost its data asks whether we know it. After a restart we must apply the log to tell.
        if not await self._has_caught_up():
            return _error(503, MEMBERS_BEHIND)
        return 200, (self._cluster(), _JSON, *self._about()), _members_json(self._serving.members())

    async def version(self, request: HttpRequest, meta: Meta) -> Response:
        if request.method != "GET":
            return _not_allowed("GET")
        versions = self._serving.versions()
        pairs = (
            ("etcdserver", versions.server),
            ("etcdcluster", versions.cluster),
            ("storage", versions.storage),
        )
        return 200, (_JSON,), gojson.fields((name, gojson.string(text)) for name, text in pairs).encode()

    async def defrag_state(self, request: HttpRequest, meta: Meta) -> Response:
        if request.method != "GET":
            return _not_allowed("GET")
        return 200, _TEXT, self._serving.defrag_state().value

    async def compaction(self, request: HttpRequest, meta: Meta) -> Response:
        if request.method != "GET":
            return _not_allowed("GET")
        return 200, _TEXT, b"set" if self._serving.chooses_compaction() else b"unset"

    async def fitness(self, request: HttpRequest, meta: Meta) -> Response:
        if request.method != "GET":
            return _not_allowed("GET")
        reason = await self._serving.why_unfit_to_lead()
        return _error(503, reason) if reason else (200, _TEXT, b"fit")

    async def links(self, request: HttpRequest, meta: Meta) -> Response:
        if request.method != "GET":
            return _not_allowed("GET")
        return 200, _TEXT, b" ".join(b"%x" % id for id in self._serving.linked_ids())

    async def survey(self, request: HttpRequest, meta: Meta) -> Response:
        if request.method != "POST":
            return _not_allowed("POST")
        survey = await self._serving.survey()
        seconds = {f"{id:x}": [round(each, 4) for each in times] for id, times in survey.round_trips.items()}
        fields = {"unfit": survey.why_unfit, "seconds": seconds, "log_hangs": survey.log_hangs}
        return 200, (_JSON,), json.dumps(fields).encode()

    async def compare(self, request: HttpRequest, meta: Meta) -> Response:
        if request.method != "POST":
            return _not_allowed("POST")
        is_undecided = self._compare_soon(request.body == OUTVOTED)
        return 200, (), UNDECIDED if is_undecided else b""

    async def promote(self, request: HttpRequest, meta: Meta) -> Response:
        if request.method != "POST":
            return _not_allowed("POST")
        text = path_of(request).removeprefix(PROMOTE)
        if not text.isascii() or not text.isdigit() or (member_id := int(text)) >= 1 << 64:
            return _error(404, f"member {text} not found in cluster", self._cluster())
        try:
            members = await self._serving.promote(member_id, _header(request, "authorization"))
        except EtcdError as error:
            return self._not_promoted(member_id, error, meta)
        return 200, (self._cluster(), _JSON), _members_json(members)

    def _not_promoted(self, member_id: int, error: EtcdError, meta: Meta) -> Response:
        said, answer = error.message, None
        if isinstance(error, errors.MEMBER_NOT_FOUND):
            answer = _error(404, said := ID_NOT_FOUND, self._cluster())
        elif isinstance(error, errors.MEMBER_NOT_LEARNER):
            answer = _error(412, said := NOT_A_LEARNER, self._cluster())
        elif isinstance(error, errors.LEARNER_NOT_READY):
            answer = _error(412, said, self._cluster())
        else:
            why = "v2 response error" if said in _EXPECTED else "unexpected v2 response error"
            _log.warn(why, {"remote-addr": meta.peer, "internal-server-error": said})
            answer = (500, (self._cluster(), _JSON), b'{"message":"Internal Server Error"}')
        _log.warn("failed to promote a member", {"member-id": f"{member_id:x}", "error": said})
        return answer

    async def renew(self, request: HttpRequest, meta: Meta) -> Response:
        asked = _lease_request(request, LeaseKeepAliveRequest)
        if isinstance(asked, tuple):
            return asked
        try:
            ttl = await self._serving.renew(asked.ID)
        except errors.LEASE_NOT_FOUND:
            return _error(404, LEASE_NOT_FOUND)
        except NotPrimary:
            return _error(400, NOT_PRIMARY)
        except errors.TIMEOUT:
            return _error(408, LEASE_BEHIND)
        except EtcdError as error:
            return _error(400, error.message)
        return _renewed(asked.ID, ttl)

    async def renew_many(self, request: HttpRequest, meta: Meta) -> Response:
        if request.method != "POST":
            return _not_allowed("POST")
        leases = decode_numbers(request.body)
        if leases is None:
            return _error(400, "error unmarshalling request")
        if not request.target.endswith(MAY_WAIT):
            return 200, (), encode_numbers([self._serving.renew_at_once(lease_id) for lease_id in leases])
        try:
            return 200, (), encode_numbers(await self._serving.renew_all(leases))
        except NotPrimary:
            return _error(400, NOT_PRIMARY)

    async def time_to_live(self, request: HttpRequest, meta: Meta) -> Response:
        asked = _lease_request(request, LeaseInternalRequest)
        if isinstance(asked, tuple):
            return asked
        if not asked.HasField("LeaseTimeToLiveRequest"):
            return _error(400, "error unmarshalling request")
        question = asked.LeaseTimeToLiveRequest
        try:
            life = await self._serving.time_to_live(
                question.ID, question.keys, parse_witness(request.headers)
            )
        except errors.LEASE_NOT_FOUND:
            return _error(404, LEASE_NOT_FOUND)
        except NotPrimary:
            return _error(500, NOT_PRIMARY)
        except EtcdError as error:
            return _error(500, error.message)
        response = LeaseInternalResponse()
        answer = response.LeaseTimeToLiveResponse
        answer.header.SetInParent()  # present but empty
        answer.ID, answer.TTL, answer.grantedTTL = question.ID, life.ttl, life.granted_ttl
        if question.keys:
            answer.keys.extend(life.keys)
        return 200, (_PROTOBUF,), response.SerializeToString()

    async def release_lock_key(self, request: HttpRequest, meta: Meta) -> Response:
        if request.method != "POST":
            return _not_allowed("POST")
        release = decode_release(request.body)
        if release is None:
            return _error(400, "error unmarshalling request")
        try:
            await self._serving.release_lock_key(release)
        except EtcdError as error:
            return _error(503, error.message)
        return 200, (), b""

    async def _has_caught_up(self) -> bool:
        """Wait until the current commit index is applied. Return False on timeout."""
        if self._serving.is_caught_up:
            return True
        try:
            async with asyncio.timeout(APPLY_TIMEOUT_SECONDS):
                await self._serving.catch_up()
        except TimeoutError:
            return False
        return True

    async def hash_kv(self, request: HttpRequest, meta: Meta) -> Response:
        if request.method != "GET":
            return _not_allowed("GET")
        asked_of = _header(request, CLUSTER_ID.lower())
        if asked_of and asked_of != f"{self._serving.cluster_id:x}":
            return _error(412, MISMATCH)
        try:
            revision = _revision(request.body)
        except ValueError as error:
            _log.warn("failed to unmarshal request", {"error": str(error)})
            return _error(400, "error unmarshalling request")
        try:
            found = await self._serving.hash_kv(revision, _header(request, LATEST.lower()) is None)
        except EtcdError as error:
            text = error.message.removeprefix("etcdserver: ")
            _log.warn("failed to get hashKV", {"requested-revision": revision, "error": text})
            return _error(400, text)
        header = gojson.fields([("revision", str(found.revision))] if found.revision else [])
        numbers = (
            ("hash", found.hash),
            ("compact_revision", found.compact_revision),
            ("hash_revision", found.hash_revision),
        )
        pairs = [("header", header), *((name, str(number)) for name, number in numbers if number)]
        return 200, (self._cluster(), _JSON), gojson.fields(pairs).encode()

    async def downgrade_enabled(self, request: HttpRequest, meta: Meta) -> Response:
        if request.method != "GET":
            return _not_allowed("GET")
        try:
            enabled = await self._serving.downgrade_enabled()
        except EtcdError as error:
            return _error(500, f"failed linearized read: {error.message}", self._cluster())
        return 200, (self._cluster(), ("Content-Type", "text/plain")), b"true" if enabled else b"false"

    def _cluster(self) -> tuple[str, str]:
        return CLUSTER_ID, f"{self._serving.cluster_id:x}"


def path_of(request: HttpRequest) -> str:
    """Return a request's decoded path, without the query."""
    return unquote(request.target.partition("?")[0])


def _lease_request[M: (LeaseKeepAliveRequest, LeaseInternalRequest)](
    request: HttpRequest, kind: type[M]
) -> M | Response:
    """Parse a lease request. Return it, or an error response."""
    if request.method != "POST":
        return _error(405, "Method Not Allowed")
    if len(request.body) > LEASE_REQUEST_BYTES_MAX:
        return _error(413, "request body too large")
    try:
        return strict.parse(kind, request.body)
    except DecodeError:
        return _error(400, "error unmarshalling request")


def _renewed(lease_id: int, ttl_seconds: int) -> Response:
    return 200, (_PROTOBUF,), LeaseKeepAliveResponse(ID=lease_id, TTL=ttl_seconds).SerializeToString()


def _header(request: HttpRequest, name: str) -> str | None:
    return next((value for each, value in request.headers if each == name), None)


def _error(status: int, text: str, *headers: tuple[str, str]) -> Response:
    """Build a plain-text error response, like Go's http.Error."""
    return status, (*headers, *_TEXT), text.encode() + b"\n"


def _not_allowed(method: str) -> Response:
    return _error(405, "Method Not Allowed", ("Allow", method))


def _members_json(members: Sequence[Member]) -> bytes:
    if not members:
        return b"null\n"
    return b"[" + b",".join(to_json(member) for member in members) + b"]\n"


def _revision(body: bytes) -> int:
    """Return the revision in a JSON HashKVRequest, or raise ValueError."""
    try:
        found = json.loads(body.decode("utf-8", "replace"))
    except RecursionError:
        raise ValueError("nested too deep") from None
    if found is None:
        return 0
    if not isinstance(found, dict):
        raise ValueError("not a JSON object")
    revision = 0
    for name, value in found.items():
        if str(name).lower() == "revision" and value is not None:
            if type(value) is not int or not -(1 << 63) <= value < 1 << 63:
                raise ValueError("revision is not a 64-bit integer")
            revision = value
    return revision
