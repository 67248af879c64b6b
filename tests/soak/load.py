"""A mixed load whose calls succeed, fail and are cancelled. The data that it keeps is bounded."""

from __future__ import annotations

import http.client
import ssl
import time
from collections.abc import Callable
from contextlib import closing, suppress
from urllib.parse import urlsplit

import grpc
from google.protobuf.message import Message

from pyetcd.proto import election_pb2, health_pb2, lock_pb2
from pyetcd.proto import rpc_pb2 as rpc
from tests.clusters.members import Member
from tests.clusters.rpc import OPTIONS, Tls, open_channel

CALL_SECONDS = 60.0
HASTY_SECONDS = (0.002, 0.01, 0.05)  # deadlines that end a call at different stages
STALL_SECONDS = 0.05
FUTURE_REVISION = 1 << 60
ALL_KEYS = {"key": b"\0", "range_end": b"\0"}
ROOT = {"name": "root", "password": "secret"}


class Session:
    """One connection to a member. Its small window stalls a large response that is not read."""

    def __init__(self, member: Member, tls: Tls | None = None) -> None:
        self.address = urlsplit(member.client_url).netloc
        self.token = ""
        self._tls = tls
        self._channel = open_channel(self.address, (*OPTIONS, ("grpc.http2.bdp_probe", 0)), tls)

    def close(self) -> None:
        self._channel.close()

    def open_http(self) -> http.client.HTTPConnection:
        if self._tls is None:
            return http.client.HTTPConnection(self.address, timeout=CALL_SECONDS)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self._tls.cacert)
        context.load_cert_chain(self._tls.cert, self._tls.key)
        return http.client.HTTPSConnection(self.address, timeout=CALL_SECONDS, context=context)

    def open(self, method: str, request: Message, seconds: float = CALL_SECONDS) -> grpc.Call:
        """Start a call of any kind. A method's package may be left out if it is `etcdserverpb`."""
        path = f"/{method}" if "." in method else f"/etcdserverpb.{method}"
        metadata = [("token", self.token)] if self.token else []
        start = self._channel.unary_stream(path)
        return start(request.SerializeToString(), timeout=seconds, metadata=metadata, wait_for_ready=True)

    def ask(self, method: str, request: Message, seconds: float = CALL_SECONDS) -> bytes:
        return b"".join(self.open(method, request, seconds))

    def fail(self, method: str, request: Message) -> None:
        """Make a call that the member must refuse."""
        with suppress(grpc.RpcError):
            self.ask(method, request)
            raise AssertionError(f"{method} has succeeded")

    def hurry(self, method: str, request: Message) -> None:
        """Make a call several times, with deadlines that it can hardly meet."""
        for seconds in HASTY_SECONDS:
            with suppress(grpc.RpcError):
                self.ask(method, request, seconds)

    def interrupt(self, method: str, request: Message) -> None:
        """Read a stream's first message, stall, and cancel the stream."""
        stream = self.open(method, request)
        next(stream, None)
        time.sleep(STALL_SECONDS)
        stream.cancel()

    def log_in(self) -> None:
        response = self.ask("Auth/Authenticate", rpc.AuthenticateRequest(**ROOT))
        self.token = rpc.AuthenticateResponse.FromString(response).token

    def status(self) -> rpc.StatusResponse:
        return rpc.StatusResponse.FromString(self.ask("Maintenance/Status", rpc.StatusRequest()))

    def put(self, key: bytes, size_bytes: int = 0, lease: int = 0) -> int:
        """Write a key, and return the revision."""
        response = self.ask("KV/Put", rpc.PutRequest(key=key, value=bytes(size_bytes), lease=lease))
        return rpc.PutResponse.FromString(response).header.revision

    def grant(self) -> int:
        response = self.ask("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=120))
        return rpc.LeaseGrantResponse.FromString(response).ID


Step = Callable[[Session], None]


def prepare(member: Member, tls: Tls | None = None) -> None:
    """Store more than a connection's buffers hold, and enable authentication."""
    with closing(Session(member, tls)) as session:
        for number in range(30):
            session.put(b"large/%d" % number, 200_000)
        session.ask("Auth/UserAdd", rpc.AuthUserAddRequest(**ROOT))
        session.ask("Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root"))
        session.ask("Auth/AuthEnable", rpc.AuthEnableRequest())


def take(step: Step, member: Member, tls: Tls | None = None) -> None:
    """Connect to the member, log in, and run the step."""
    with closing(Session(member, tls)) as session:
        session.log_in()
        step(session)


def writes(session: Session) -> None:
    revision = session.put(b"large/0", 200_000)
    for number in range(10):
        session.put(b"small/%d/%d" % (revision, number), 500)
    session.hurry("KV/Put", rpc.PutRequest(key=b"large/1", value=bytes(200_000)))
    session.fail("KV/Put", rpc.PutRequest(key=b"leased", lease=1))
    session.ask("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"small/", range_end=b"small0"))


def lists(session: Session) -> None:
    everything = rpc.RangeRequest(**ALL_KEYS)
    session.ask("KV/Range", everything)
    session.hurry("KV/Range", everything)
    session.hurry("KV/Range", rpc.RangeRequest(**ALL_KEYS, sort_target=rpc.RangeRequest.VALUE))
    session.hurry("KV/Txn", rpc.TxnRequest(success=[rpc.RequestOp(request_range=everything)]))
    session.interrupt("KV/RangeStream", everything)
    for method in ("KV/Range", "KV/RangeStream"):
        session.fail(method, rpc.RangeRequest(**ALL_KEYS, revision=FUTURE_REVISION))


def watches(session: Session) -> None:
    for revision in (0, 1, session.put(b"large/0", 200_000)):
        create = rpc.WatchCreateRequest(**ALL_KEYS, start_revision=revision, prev_kv=True)
        session.interrupt("Watch/Watch", rpc.WatchRequest(create_request=create))
    session.interrupt("grpc.health.v1.Health/Watch", health_pb2.HealthCheckRequest())


def leases(session: Session) -> None:
    lease = session.grant()
    session.put(b"leased/%d" % lease, lease=lease)
    for id in (lease, 1):
        session.interrupt("Lease/LeaseKeepAlive", rpc.LeaseKeepAliveRequest(ID=id))
        session.hurry("Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=id, keys=True))
    session.fail("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=1))


def locks(session: Session) -> None:
    holder, waiter = session.grant(), session.grant()
    name = b"lock/%d" % holder
    session.ask("v3lockpb.Lock/Lock", lock_pb2.LockRequest(name=name, lease=holder))
    session.hurry("v3lockpb.Lock/Lock", lock_pb2.LockRequest(name=name, lease=waiter))
    session.fail("v3lockpb.Lock/Lock", lock_pb2.LockRequest(name=name, lease=1))
    session.hurry("v3electionpb.Election/Campaign", election_pb2.CampaignRequest(name=name, lease=waiter))
    session.interrupt("v3electionpb.Election/Observe", election_pb2.LeaderRequest(name=name))
    session.ask("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=holder))


def logins(session: Session) -> None:
    session.hurry("Auth/Authenticate", rpc.AuthenticateRequest(**ROOT))
    session.fail("Auth/Authenticate", rpc.AuthenticateRequest(name="root", password="wrong"))
    session.token = "unknown.1"
    session.fail("KV/Range", rpc.RangeRequest(key=b"key"))
    session.fail("Maintenance/Snapshot", rpc.SnapshotRequest())


def http_requests(session: Session) -> None:
    """Leave each request after the first byte of its response."""
    requests = (
        ("GET", "/metrics", None),
        ("GET", "/health", None),
        ("POST", "/v3/kv/put", "{"),
        ("POST", "/v3/kv/range", '{"key": "AA==", "range_end": "AA==", "limit": 5}'),
        ("POST", "/v3/watch", '{"create_request": {"key": "AA=="}}'),
        ("POST", "/v3/maintenance/snapshot", "{}"),
    )
    for method, path, body in requests:
        with closing(session.open_http()) as connection:
            connection.request(method, path, body, {"Authorization": session.token})
            connection.getresponse().read(1)


def hashes(session: Session) -> None:
    session.hurry("Maintenance/Hash", rpc.HashRequest())
    session.hurry("Maintenance/HashKV", rpc.HashKVRequest())
    session.fail("Maintenance/HashKV", rpc.HashKVRequest(revision=FUTURE_REVISION))


def backups(session: Session) -> None:
    session.ask("Maintenance/Snapshot", rpc.SnapshotRequest())
    session.interrupt("Maintenance/Snapshot", rpc.SnapshotRequest())


def compactions(session: Session) -> None:
    session.hurry("KV/Compact", rpc.CompactionRequest(revision=session.put(b"key"), physical=True))
    session.ask("KV/Compact", rpc.CompactionRequest(revision=session.put(b"key"), physical=True))
    session.fail("KV/Compact", rpc.CompactionRequest(revision=1))


def defragmentations(session: Session) -> None:
    """Replace the database while a backup still reads it."""
    backup = session.open("Maintenance/Snapshot", rpc.SnapshotRequest())
    next(backup)
    with suppress(grpc.RpcError):
        session.ask("Maintenance/Defragment", rpc.DefragmentRequest(), HASTY_SECONDS[1])
    session.ask("Maintenance/Defragment", rpc.DefragmentRequest())
    backup.cancel()


def leader_moves(session: Session) -> None:
    session.fail("Maintenance/MoveLeader", rpc.MoveLeaderRequest(targetID=1))
    status = session.status()
    if status.leader == status.header.member_id:
        listed = rpc.MemberListResponse.FromString(session.ask("Cluster/MemberList", rpc.MemberListRequest()))
        others = [member.ID for member in listed.members if status.leader != member.ID]
        target = others[status.raftIndex % len(others)]
        session.ask("Maintenance/MoveLeader", rpc.MoveLeaderRequest(targetID=target))


STEPS = (
    writes,
    lists,
    watches,
    leases,
    locks,
    logins,
    http_requests,
    hashes,
    backups,
    compactions,
    defragmentations,
    leader_moves,
)
