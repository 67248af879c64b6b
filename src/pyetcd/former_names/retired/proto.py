"""Helpers for keys and single messages that 0.1.0 had."""

from __future__ import annotations

from pyetcd.proto import key_ranges
from pyetcd.proto.plain_put import _shortest_end
from pyetcd.proto.splice import BYTES, SMALL, field_varint, varint, varint_of, view

_ID = 0x08  # the tag of field 1


class AscendingVarint:
    """Encodes numbers as `varint` does."""

    def __call__(self, n: int) -> bytes:
        return varint(n)

    def encode(self, n: int) -> bytes:
        return varint(n)


def mod_revision_of(data: bytes) -> int:
    """Return the `mod_revision` of an encoded KeyValue."""
    return view(data).mod_revision


def event(deleted: bool, kv: bytes, prev_kv: bytes | None = None) -> bytes:
    """Encode an mvccpb.Event around encoded KeyValues; `prev_kv` None leaves the field out."""
    head = b"\x08\x01\x12" if deleted else b"\x12"
    if prev_kv is None:
        return head + varint(len(kv)) + kv
    return b"".join((head, varint(len(kv)), kv, b"\x1a", varint(len(prev_kv)), prev_kv))


def internal_request(request_id: int, field_number: int, payload: bytes) -> bytes:
    """Encode an InternalRaftRequest without a user, which has the encoded `payload` in `field_number`.

    Fields are in ascending order, as in Go: the header (100) precedes auth requests and follows the others.
    """
    inner = b"\x08" + varint(request_id) if request_id else b""
    header = b"\xa2\x06" + SMALL[len(inner)] + inner
    request = varint(field_number << 3 | BYTES) + varint(len(payload)) + payload
    return request + header if field_number < 100 else header + request


def response_header(cluster_id: int, member_id: int, revision: int, raft_term: int) -> bytes:
    """Encode a ResponseHeader as field 1 of a response."""
    body = (
        field_varint(1, cluster_id)
        + field_varint(2, member_id)
        + field_varint(3, revision)
        + field_varint(4, raft_term)
    )
    return b"\x0a" + SMALL[len(body)] + body


def plain_lease_id(data: bytes) -> int | None:
    """Return the ID in a LeaseKeepAliveRequest that has nothing else."""
    if not data or data[0] != _ID or _shortest_end(data, 1, len(data)) != len(data):
        return None
    return varint_of(data, 1, len(data))


def prefix_end(key: bytes) -> bytes:
    """Return the end of the range of all keys that begin with `key`."""
    return key_ranges.prefix_end(key)
