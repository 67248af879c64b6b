"""Identifies and logs entries that cannot be parsed as a request. Applying them has no effect.

Until 3.5, etcd logged member attributes and the cluster version as v2 API requests, along with users' v2
keys, which later versions do not serve. A log may hold such entries until its first raft snapshots.
"""

from __future__ import annotations

from typing import NamedTuple

from pyetcd.base import logs
from pyetcd.proto.splice import BYTES, Malformed, fields

_log = logs.get("etcdserver")


class V2Request(NamedTuple):
    method: str
    path: str

    @property
    def is_of_etcd(self) -> bool:
        """Whether etcd itself wrote this request, rather than a user."""
        is_version = self.path == "/0/version"
        return self.method == "PUT" and (
            is_version or (self.path.endswith("/attributes") and self.path.startswith("/0/members/"))
        )


def v2_request(data: bytes) -> V2Request | None:
    """Parse an entry's data as a v2 request, or return None if it is not one."""
    texts: dict[int, str] = {}
    try:
        for number, kind, begin, end in fields(data):
            if number in (2, 3) and kind == BYTES:
                texts[number] = data[begin:end].decode()
    except Malformed, UnicodeDecodeError:
        return None
    method, path = texts.get(2, ""), texts.get(3, "")
    return V2Request(method, path) if method.isupper() and path.startswith("/") else None


def v2_value(data: bytes) -> bytes:
    """Return the value in the data of a request that `v2_request` has accepted."""
    return next(
        (data[begin:end] for number, kind, begin, end in fields(data) if (number, kind) == (4, BYTES)), b""
    )


def tell_skipped(index: int, why: object) -> None:
    remedy = "If other members run a newer version, compare `etcdctl endpoint hashkv --cluster`."
    _log.error("skipped an invalid or unknown log entry", {"index": index, "error": why, "remedy": remedy})


def tell(index: int, data: bytes, error: Exception) -> None:
    old = v2_request(data)
    if old is None:
        tell_skipped(index, str(error))
    elif old.is_of_etcd:
        _log.info("dropping legacy v2 WAL request", {"request": f"{old.method} {old.path}"})
    else:
        why = "dropping a request of the v2 API, which etcd 3.7 has removed; its keys are not kept"
        _log.warn(why, {"request": f"{old.method} {old.path}"})
