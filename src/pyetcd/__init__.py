"""A drop-in etcd, and a client for any etcd.

`pyetcd.connect` and `pyetcd.connect_async` return a client. `pyetcd.embed` runs a member in this process, and
`pyetcd.testing` runs one for tests. The client's names are imported on first use, so that the command-line
programs start without them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyetcd.client._mirrored import MirrorSnapshot as MirrorSnapshot
    from pyetcd.client.admin_results import Alarm as Alarm
    from pyetcd.client.admin_results import KvHash as KvHash
    from pyetcd.client.admin_results import LeaseInfo as LeaseInfo
    from pyetcd.client.admin_results import Member as Member
    from pyetcd.client.admin_results import Permission as Permission
    from pyetcd.client.admin_results import Status as Status
    from pyetcd.client.aio._mirror import AsyncMirror as AsyncMirror
    from pyetcd.client.aio._registration import AsyncRegistration as AsyncRegistration
    from pyetcd.client.aio._replica import AsyncChanges as AsyncChanges
    from pyetcd.client.aio._semaphore import AsyncSemaphore as AsyncSemaphore
    from pyetcd.client.aio.client import AsyncClient as AsyncClient
    from pyetcd.client.aio.client import connect_async as connect_async
    from pyetcd.client.aio.leases import AsyncLease as AsyncLease
    from pyetcd.client.aio.locks import AsyncElection as AsyncElection
    from pyetcd.client.aio.locks import AsyncLock as AsyncLock
    from pyetcd.client.aio.transaction import AsyncTransaction as AsyncTransaction
    from pyetcd.client.aio.watch import AsyncWatch as AsyncWatch
    from pyetcd.client.blocking._mirror import Mirror as Mirror
    from pyetcd.client.blocking._registration import Registration as Registration
    from pyetcd.client.blocking._replica import Changes as Changes
    from pyetcd.client.blocking._semaphore import Semaphore as Semaphore
    from pyetcd.client.blocking.client import Client as Client
    from pyetcd.client.blocking.client import connect as connect
    from pyetcd.client.blocking.leases import Lease as Lease
    from pyetcd.client.blocking.locks import Election as Election
    from pyetcd.client.blocking.locks import Lock as Lock
    from pyetcd.client.blocking.transaction import Transaction as Transaction
    from pyetcd.client.blocking.watch import Watch as Watch
    from pyetcd.client.config import Options as Options
    from pyetcd.client.errors import AuthenticationFailed as AuthenticationFailed
    from pyetcd.client.errors import Cancelled as Cancelled
    from pyetcd.client.errors import ClientClosed as ClientClosed
    from pyetcd.client.errors import ClusterChanged as ClusterChanged
    from pyetcd.client.errors import Compacted as Compacted
    from pyetcd.client.errors import ConditionFailed as ConditionFailed
    from pyetcd.client.errors import Conflict as Conflict
    from pyetcd.client.errors import EtcdError as EtcdError
    from pyetcd.client.errors import FutureRevision as FutureRevision
    from pyetcd.client.errors import InvalidRequest as InvalidRequest
    from pyetcd.client.errors import LeaseLost as LeaseLost
    from pyetcd.client.errors import LeaseNotFound as LeaseNotFound
    from pyetcd.client.errors import LockLost as LockLost
    from pyetcd.client.errors import LockTimeout as LockTimeout
    from pyetcd.client.errors import NoSpace as NoSpace
    from pyetcd.client.errors import OutcomeUnknown as OutcomeUnknown
    from pyetcd.client.errors import PermissionDenied as PermissionDenied
    from pyetcd.client.errors import Unavailable as Unavailable
    from pyetcd.client.results import Change as Change
    from pyetcd.client.results import DeleteResult as DeleteResult
    from pyetcd.client.results import Event as Event
    from pyetcd.client.results import KeyValue as KeyValue
    from pyetcd.client.results import PutResult as PutResult
    from pyetcd.client.results import RangeResult as RangeResult
    from pyetcd.client.txn import Txn as Txn
    from pyetcd.client.txn import TxnResult as TxnResult

    __version__: str

# The same names, by their module in `pyetcd.client`.
_EXPORTS = {
    "_mirrored": ("MirrorSnapshot",),
    "admin_results": ("Alarm", "KvHash", "LeaseInfo", "Member", "Permission", "Status"),
    "aio._mirror": ("AsyncMirror",),
    "aio._registration": ("AsyncRegistration",),
    "aio._replica": ("AsyncChanges",),
    "aio._semaphore": ("AsyncSemaphore",),
    "aio.client": ("AsyncClient", "connect_async"),
    "aio.leases": ("AsyncLease",),
    "aio.locks": ("AsyncElection", "AsyncLock"),
    "aio.transaction": ("AsyncTransaction",),
    "aio.watch": ("AsyncWatch",),
    "blocking._mirror": ("Mirror",),
    "blocking._registration": ("Registration",),
    "blocking._replica": ("Changes",),
    "blocking._semaphore": ("Semaphore",),
    "blocking.client": ("Client", "connect"),
    "blocking.leases": ("Lease",),
    "blocking.locks": ("Election", "Lock"),
    "blocking.transaction": ("Transaction",),
    "blocking.watch": ("Watch",),
    "config": ("Options",),
    "errors": (
        "AuthenticationFailed",
        "Cancelled",
        "ClientClosed",
        "ClusterChanged",
        "Compacted",
        "ConditionFailed",
        "Conflict",
        "EtcdError",
        "FutureRevision",
        "InvalidRequest",
        "LeaseLost",
        "LeaseNotFound",
        "LockLost",
        "LockTimeout",
        "NoSpace",
        "OutcomeUnknown",
        "PermissionDenied",
        "Unavailable",
    ),
    "results": ("Change", "DeleteResult", "Event", "KeyValue", "PutResult", "RangeResult"),
    "txn": ("Txn", "TxnResult"),
}

if not TYPE_CHECKING:  # a type checker would accept every misspelled name

    def __getattr__(name: str) -> object:
        if name == "__version__":
            from importlib.metadata import version

            return version("pyetcd")
        for module, names in _EXPORTS.items():
            if name in names:
                path = f"pyetcd.client.{module}"
                # A finalizer may ask for an exception class at exit, when importing no longer works.
                loaded = getattr(globals().get("client"), module, None) or __import__(path, fromlist=names)
                value = globals()[name] = getattr(loaded, name)
                return value
        raise AttributeError(f"module 'pyetcd' has no attribute {name!r}")


def __dir__() -> list[str]:
    return sorted(set(globals()).union(*_EXPORTS.values()))
