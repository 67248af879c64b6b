"""A drop-in etcd, and a client for any etcd.

`pyetcd.connect` and `pyetcd.connect_async` return a client. `pyetcd.embed` runs a member in this process, and
`pyetcd.testing` runs one for tests. The client's names are imported on first use, so that the command-line
programs start without them.
"""

# The names by their module in `pyetcd.client`. scripts/export_stub.py lists them for type checkers.
_EXPORTS = {
    "admin_results": ("Alarm", "KvHash", "LeaseInfo", "Member", "Permission", "Status"),
    "aio.acquisition": ("AsyncAcquisition",),
    "aio.client": ("AsyncClient", "connect_async"),
    "aio.counter": ("AsyncCounter",),
    "aio.election": ("AsyncElection", "AsyncLeadership"),
    "aio.leases": ("AsyncLease",),
    "aio.locks": ("AsyncLock",),
    "aio.mirror": ("AsyncMirror",),
    "aio.mirror_state": ("AsyncChanges",),
    "aio.queue_job": ("AsyncJob",),
    "aio.registration": ("AsyncRegistration",),
    "aio.semaphore": ("AsyncSemaphore", "AsyncSlot"),
    "aio.settings": ("AsyncSettings",),
    "aio.shards": ("AsyncShard", "AsyncShards"),
    "aio.transaction": ("AsyncTransaction",),
    "aio.watch": ("AsyncWatch",),
    "aio.work_queue": ("AsyncQueue",),
    "blocking.acquisition": ("Acquisition",),
    "blocking.client": ("Client", "connect"),
    "blocking.counter": ("Counter",),
    "blocking.election": ("Election", "Leadership"),
    "blocking.leases": ("Lease",),
    "blocking.locks": ("Lock",),
    "blocking.mirror": ("Mirror",),
    "blocking.mirror_state": ("Changes",),
    "blocking.queue_job": ("Job",),
    "blocking.registration": ("Registration",),
    "blocking.semaphore": ("Semaphore", "Slot"),
    "blocking.settings": ("Settings",),
    "blocking.shards": ("Shard", "Shards"),
    "blocking.transaction": ("Transaction",),
    "blocking.watch": ("Watch",),
    "blocking.work_queue": ("Queue",),
    "config": ("Options",),
    "errors": (
        "AuthenticationFailed",
        "BadSetting",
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
    "queue_keys": ("FailedJob",),
    "results": ("Change", "DeleteResult", "Event", "KeyValue", "PutResult", "RangeResult"),
    "txn": (
        "Txn",
        "TxnResult",
        "create_revision",
        "delete",
        "exists",
        "get",
        "lease_id",
        "missing",
        "mod_revision",
        "put",
        "value",
        "version",
        "when",
    ),
}


def __getattr__(name: str) -> object:
    if name == "__version__":
        from importlib import metadata

        return metadata.version("pyetcd")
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
