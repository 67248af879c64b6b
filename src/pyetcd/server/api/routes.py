"""The table of who may use each route: every RPC with its JSON paths, and every other HTTP path of any port.

`permissions.py` enforces it, and a route without a row is not served. The RPCs' permissions and JSON paths
are etcd's. A path for clients needs root if it changes the member or shows more than etcd shows.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, Flag, auto
from typing import Final, NamedTuple


class Kind(Enum):
    UNARY = auto()
    STREAM = auto()


class Need(Enum):
    """What a caller needs while authentication is on, and which code checks it."""

    NOBODY = auto()  # no login is needed; a token that is sent must still be valid where etcd checks it
    NAMED = auto()  # any user: `permissions.py`
    ROOT = auto()  # the role root: `permissions.py`
    KEYS = (
        auto()
    )  # permission for every key: `store.auth.requests`, when a write is applied or a read is served
    LOG = auto()  # root, or the user itself for UserGet and RoleGet: `store.auth.entries`, when it is applied
    ALARM = auto()  # any user may list alarms, and root may change them: the service
    PEER = auto()  # members do not log in, so whoever may connect counts as one: the peer port's TLS


class Rpc(NamedTuple):
    path: str
    kind: Kind
    need: Need
    json_paths: Sequence[str]  # below /v3/


class Port(Flag):
    CLIENT = auto()
    METRICS = auto()
    PEER = auto()


class HttpPath(NamedTuple):
    path: str  # with a final slash, also every path below it that has no row of its own
    ports: Port
    need: Need


_KV: Final = "/etcdserverpb.KV/"
_WATCH: Final = "/etcdserverpb.Watch/"
_LEASE: Final = "/etcdserverpb.Lease/"
_AUTH: Final = "/etcdserverpb.Auth/"
_CLUSTER: Final = "/etcdserverpb.Cluster/"
_MAINTENANCE: Final = "/etcdserverpb.Maintenance/"
_LOCK: Final = "/v3lockpb.Lock/"
_ELECTION: Final = "/v3electionpb.Election/"
_HEALTH: Final = "/grpc.health.v1.Health/"

TABLE: Final = (
    Rpc(_KV + "Range", Kind.UNARY, Need.KEYS, ["kv/range"]),
    Rpc(_KV + "RangeStream", Kind.STREAM, Need.KEYS, []),
    Rpc(_KV + "Put", Kind.UNARY, Need.KEYS, ["kv/put"]),
    Rpc(_KV + "DeleteRange", Kind.UNARY, Need.KEYS, ["kv/deleterange"]),
    Rpc(_KV + "Txn", Kind.UNARY, Need.KEYS, ["kv/txn"]),
    Rpc(_KV + "Compact", Kind.UNARY, Need.ROOT, ["kv/compaction"]),
    Rpc(_WATCH + "Watch", Kind.STREAM, Need.KEYS, ["watch"]),
    Rpc(_LEASE + "LeaseGrant", Kind.UNARY, Need.NAMED, ["lease/grant"]),
    Rpc(_LEASE + "LeaseRevoke", Kind.UNARY, Need.KEYS, ["lease/revoke", "kv/lease/revoke"]),
    Rpc(_LEASE + "LeaseKeepAlive", Kind.STREAM, Need.KEYS, ["lease/keepalive"]),
    Rpc(_LEASE + "LeaseTimeToLive", Kind.UNARY, Need.KEYS, ["lease/timetolive", "kv/lease/timetolive"]),
    Rpc(_LEASE + "LeaseLeases", Kind.UNARY, Need.KEYS, ["lease/leases", "kv/lease/leases"]),
    Rpc(_CLUSTER + "MemberAdd", Kind.UNARY, Need.ROOT, ["cluster/member/add"]),
    Rpc(_CLUSTER + "MemberRemove", Kind.UNARY, Need.ROOT, ["cluster/member/remove"]),
    Rpc(_CLUSTER + "MemberUpdate", Kind.UNARY, Need.ROOT, ["cluster/member/update"]),
    Rpc(_CLUSTER + "MemberPromote", Kind.UNARY, Need.ROOT, ["cluster/member/promote"]),
    Rpc(_CLUSTER + "MemberList", Kind.UNARY, Need.NAMED, ["cluster/member/list"]),
    Rpc(_MAINTENANCE + "Status", Kind.UNARY, Need.NAMED, ["maintenance/status"]),
    Rpc(_MAINTENANCE + "Alarm", Kind.UNARY, Need.ALARM, ["maintenance/alarm"]),
    Rpc(_MAINTENANCE + "Defragment", Kind.UNARY, Need.ROOT, ["maintenance/defragment"]),
    Rpc(_MAINTENANCE + "Hash", Kind.UNARY, Need.ROOT, ["maintenance/hash"]),
    Rpc(_MAINTENANCE + "HashKV", Kind.UNARY, Need.ROOT, ["maintenance/hashkv"]),
    Rpc(_MAINTENANCE + "Snapshot", Kind.STREAM, Need.ROOT, ["maintenance/snapshot"]),
    Rpc(_MAINTENANCE + "MoveLeader", Kind.UNARY, Need.ROOT, ["maintenance/transfer-leadership"]),
    Rpc(_MAINTENANCE + "Downgrade", Kind.UNARY, Need.ROOT, ["maintenance/downgrade"]),
    Rpc(_AUTH + "Authenticate", Kind.UNARY, Need.NOBODY, ["auth/authenticate"]),
    Rpc(_AUTH + "AuthStatus", Kind.UNARY, Need.NOBODY, ["auth/status"]),
    Rpc(_AUTH + "AuthEnable", Kind.UNARY, Need.LOG, ["auth/enable"]),
    Rpc(_AUTH + "AuthDisable", Kind.UNARY, Need.LOG, ["auth/disable"]),
    Rpc(_AUTH + "UserAdd", Kind.UNARY, Need.LOG, ["auth/user/add"]),
    Rpc(_AUTH + "UserGet", Kind.UNARY, Need.LOG, ["auth/user/get"]),
    Rpc(_AUTH + "UserList", Kind.UNARY, Need.LOG, ["auth/user/list"]),
    Rpc(_AUTH + "UserDelete", Kind.UNARY, Need.LOG, ["auth/user/delete"]),
    Rpc(_AUTH + "UserChangePassword", Kind.UNARY, Need.LOG, ["auth/user/changepw"]),
    Rpc(_AUTH + "UserGrantRole", Kind.UNARY, Need.LOG, ["auth/user/grant"]),
    Rpc(_AUTH + "UserRevokeRole", Kind.UNARY, Need.LOG, ["auth/user/revoke"]),
    Rpc(_AUTH + "RoleAdd", Kind.UNARY, Need.LOG, ["auth/role/add"]),
    Rpc(_AUTH + "RoleGet", Kind.UNARY, Need.LOG, ["auth/role/get"]),
    Rpc(_AUTH + "RoleList", Kind.UNARY, Need.LOG, ["auth/role/list"]),
    Rpc(_AUTH + "RoleDelete", Kind.UNARY, Need.LOG, ["auth/role/delete"]),
    Rpc(_AUTH + "RoleGrantPermission", Kind.UNARY, Need.LOG, ["auth/role/grant"]),
    Rpc(_AUTH + "RoleRevokePermission", Kind.UNARY, Need.LOG, ["auth/role/revoke"]),
    Rpc(_LOCK + "Lock", Kind.UNARY, Need.KEYS, ["lock/lock"]),
    Rpc(_LOCK + "Unlock", Kind.UNARY, Need.KEYS, ["lock/unlock"]),
    Rpc(_ELECTION + "Campaign", Kind.UNARY, Need.KEYS, ["election/campaign"]),
    Rpc(_ELECTION + "Proclaim", Kind.UNARY, Need.KEYS, ["election/proclaim"]),
    Rpc(_ELECTION + "Leader", Kind.UNARY, Need.KEYS, ["election/leader"]),
    Rpc(_ELECTION + "Observe", Kind.STREAM, Need.KEYS, ["election/observe"]),
    Rpc(_ELECTION + "Resign", Kind.UNARY, Need.KEYS, ["election/resign"]),
    Rpc(_HEALTH + "Check", Kind.UNARY, Need.NOBODY, []),
    Rpc(_HEALTH + "List", Kind.UNARY, Need.NOBODY, []),
    Rpc(_HEALTH + "Watch", Kind.STREAM, Need.NOBODY, []),
)

_PROBED: Final = Port.CLIENT | Port.METRICS
ARCHIVE_REPORT: Final = "/health?verbose"  # only its field `archive`; the rest is `/health`
ARCHIVE_BASE: Final = "/pyetcd/archive/base"
AUTOPILOT_ACTIONS: Final = "/pyetcd/autopilot/actions"

PATHS: Final = (
    HttpPath("/health", _PROBED, Need.NOBODY),
    HttpPath(ARCHIVE_REPORT, _PROBED, Need.ROOT),
    HttpPath("/livez", _PROBED, Need.NOBODY),
    HttpPath("/livez/", _PROBED, Need.NOBODY),
    HttpPath("/readyz", _PROBED, Need.NOBODY),
    HttpPath("/readyz/", _PROBED, Need.NOBODY),
    HttpPath("/metrics", _PROBED, Need.NOBODY),  # only root on a client port sees the private families
    HttpPath("/version", Port.CLIENT, Need.NOBODY),
    HttpPath("/debug/vars", Port.CLIENT, Need.NOBODY),  # only root sees the flags
    HttpPath("/debug/pprof/", Port.CLIENT, Need.ROOT),  # tracing allocations slows the member down
    HttpPath("/debug/requests", Port.CLIENT, Need.ROOT),  # shows every user's keys
    HttpPath("/debug/events", Port.CLIENT, Need.ROOT),
    HttpPath("/config/local/log", Port.CLIENT, Need.ROOT),
    HttpPath(ARCHIVE_BASE, Port.CLIENT, Need.ROOT),
    HttpPath(AUTOPILOT_ACTIONS, Port.CLIENT, Need.ROOT),  # its sentences name prefixes of keys
    HttpPath("/raft", Port.PEER, Need.PEER),
    HttpPath("/raft/bound", Port.PEER, Need.PEER),
    HttpPath("/raft/probing", Port.PEER, Need.PEER),
    HttpPath("/raft/snapshot", Port.PEER, Need.PEER),
    HttpPath("/raft/stream/", Port.PEER, Need.PEER),
    HttpPath("/members", Port.PEER, Need.PEER),
    HttpPath("/members/promote/", Port.PEER, Need.ROOT),  # a client's request, forwarded with its token
    HttpPath("/members/hashkv", Port.PEER, Need.PEER),
    HttpPath("/leases", Port.PEER, Need.PEER),
    HttpPath("/leases/internal", Port.PEER, Need.PEER),
    HttpPath("/pyetcd/autopilot/", Port.PEER, Need.PEER),
    HttpPath("/pyetcd/compaction", Port.PEER, Need.PEER),
    HttpPath("/pyetcd/compare", Port.PEER, Need.PEER),
    HttpPath("/pyetcd/defrag", Port.PEER, Need.PEER),
    HttpPath("/pyetcd/fitness", Port.PEER, Need.PEER),
    HttpPath("/pyetcd/links", Port.PEER, Need.PEER),
    HttpPath("/pyetcd/hashkv", Port.PEER, Need.PEER),
    HttpPath("/pyetcd/leases", Port.PEER, Need.PEER),
    HttpPath("/pyetcd/release", Port.PEER, Need.PEER),
    HttpPath("/pyetcd/survey", Port.PEER, Need.PEER),
    HttpPath("/downgrade/enabled", Port.PEER, Need.PEER),
    HttpPath("/version", Port.PEER, Need.PEER),
)
