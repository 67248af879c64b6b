"""A drop-in etcd, and a client for any etcd.

`pyetcd.connect` and `pyetcd.connect_async` return a client. `pyetcd.embed` runs a member in this process, and
`pyetcd.testing` runs one for tests. The client's names are imported on first use, so that the command-line
programs start without them.
"""

# The names by their module in `pyetcd.client`. scripts/export_stub.py lists them for type checkers.
_EXPORTS = {
    "admin_results": ("Alarm", "KvHash", "LeaseInfo", "Member", "Permission", "Status"),
    "aio.client": ("AsyncClient", "connect_async"),
    "aio.leases": ("AsyncLease",),
    "aio.locks": ("AsyncElection", "AsyncLock"),
    "aio.mirror": ("AsyncMirror",),
    "aio.mirror_state": ("AsyncChanges",),
    "aio.registration": ("AsyncRegistration",),
    "aio.semaphore": ("AsyncSemaphore",),
    "aio.transaction": ("AsyncTransaction",),
    "aio.watch": ("AsyncWatch",),
    "blocking.client": ("Client", "connect"),
    "blocking.leases": ("Lease",),
    "blocking.locks": ("Election", "Lock"),
    "blocking.mirror": ("Mirror",),
    "blocking.mirror_state": ("Changes",),
    "blocking.registration": ("Registration",),
    "blocking.semaphore": ("Semaphore",),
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
        "RateExceeded",
        "Unavailable",
    ),
    "mirrored": ("MirrorSnapshot",),
    "results": ("Change", "DeleteResult", "Event", "KeyValue", "PutResult", "RangeResult"),
    "txn": ("Txn", "TxnResult"),
}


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
