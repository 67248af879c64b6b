"""Random requests of every type that goes into the log, and random ways to encode each.

Every encoding means the request that it was made from, by the rules of protobuf that etcd 3.7 follows.
"""

from __future__ import annotations

import random
from typing import Any, NamedTuple

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from pyetcd.proto import rpc_pb2
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import Compare, PutRequest, RangeRequest, RequestOp, TxnRequest

VARINT, FIXED64, BYTES, GROUP, END_GROUP, FIXED32 = range(6)
KEYS = (b"a", b"b", b"c", b"d", b"e")
NAMES = ("u", "v", "root")
WIRE_TYPES = {
    FieldDescriptor.TYPE_BYTES: BYTES,
    FieldDescriptor.TYPE_STRING: BYTES,
    FieldDescriptor.TYPE_MESSAGE: BYTES,
}
LIBERTIES = (
    "defaults",
    "repetitions",
    "split messages",
    "rivals in a oneof",
    "order",
    "long varints",
    "long tags",
    "excess bits",
    "unknown fields",
    "wrong wire types",
)


def _logged_methods() -> dict[str, str]:
    logged = {field.message_type: field.name for field in InternalRaftRequest.DESCRIPTOR.fields}
    return {
        f"{service.name}/{method.name}": logged[method.input_type]
        for service in rpc_pb2.DESCRIPTOR.services_by_name.values()
        for method in service.methods
        if method.input_type in logged and method.input_type is not RangeRequest.DESCRIPTOR
    }


LOGGED = _logged_methods()
"""For each method whose request becomes an entry: its field in InternalRaftRequest."""


class Encoded(NamedTuple):
    """Stands in for a message where a client takes one."""

    data: bytes

    def SerializeToString(self) -> bytes:
        return self.data


def random_request(method: str, chance: random.Random) -> Message:
    """Return a request that is mostly valid, and often concerns what earlier ones have made."""
    request: Message = type(getattr(InternalRaftRequest(), LOGGED[method]))()
    if method == "KV/Txn" and chance.random() < 0.5:
        return _usual_txn(chance)
    _fill(request, chance, 0)
    return request


def _usual_txn(chance: random.Random) -> TxnRequest:
    """One of the shapes that have a parser of their own, or a deeply nested one."""
    key = chance.choice(KEYS)
    put = PutRequest(key=key, value=chance.choice((b"", b"v")), lease=chance.choice((0, 0, 1)))
    request = TxnRequest()
    inner, shape = request, chance.choice(("update", "puts", "nested"))
    if shape == "update":
        request.compare.add(key=key, target=Compare.MOD, mod_revision=chance.choice((0, 2)))
        request.failure.extend([RequestOp(request_range=RangeRequest(key=key))] * chance.randrange(2))
    elif shape == "nested":
        for _ in range(chance.randrange(1, 100)):
            inner = inner.success.add().request_txn
        inner.success.add().request_delete_range.key = b"0"
    inner.success.add(request_put=put)
    return request


def _fill(message: Message, chance: random.Random, depth: int) -> None:
    descriptor: Any = message.DESCRIPTOR
    fields = [field for field in descriptor.fields if field.containing_oneof is None]
    fields += [chance.choice(oneof.fields) for oneof in descriptor.oneofs]
    for field in fields:
        if field.is_repeated:
            for _ in range(chance.randrange(3) if depth < 4 else 0):
                _fill(getattr(message, field.name).add(), chance, depth + 1)
        elif field.type == FieldDescriptor.TYPE_MESSAGE:
            getattr(message, field.name).SetInParent()
            _fill(getattr(message, field.name), chance, depth + 1)
        else:
            setattr(message, field.name, _scalar(field, chance))


def _scalar(field: Any, chance: random.Random) -> Any:
    if field.type == FieldDescriptor.TYPE_STRING:
        return "" if "assword" in field.name else chance.choice(NAMES)
    if field.name == "key":
        return chance.choice(KEYS)
    if field.name == "range_end":
        return chance.choice((b"", b"", b"", b"\0", *KEYS[-2:]))
    if field.type == FieldDescriptor.TYPE_BYTES:
        return chance.choice((b"", b"v", b"\xff" * 200))
    if field.type == FieldDescriptor.TYPE_BOOL:
        return chance.random() < (0.05 if field.name.startswith("ignore") else 0.4)
    if field.type == FieldDescriptor.TYPE_ENUM:
        return chance.choice(field.enum_type.values).number
    if field.name == "TTL":
        return chance.choice((3000, 1 << 30))
    if field.name == "ID":
        return chance.choice((1, 2, 1 << 62, -1))
    return chance.choice((0, 0, 0, 0, 0, 0, 1, 2))


def random_encoding(request: Message, chance: random.Random) -> bytes:
    """Encode with a few liberties, which are taken rarely or often. Short encodings must occur too."""
    liberties = chance.sample(LIBERTIES, chance.choice((0, 1, 1, 1, 2, 3, len(LIBERTIES))))
    return _Encoder(chance, liberties, chance.choice((0.1, 0.3, 0.7))).message(request)


class _Encoder:
    def __init__(self, chance: random.Random, liberties: list[str], rate: float) -> None:
        self._chance = chance
        self._liberties = liberties
        self._rate = rate

    def _takes(self, liberty: str) -> bool:
        return liberty in self._liberties and self._chance.random() < self._rate

    def message(self, message: Message) -> bytes:
        return b"".join(self._fields(message))

    def _fields(self, message: Message) -> list[bytes]:
        """Return the encoded fields. Those with the same number stay together, because their order counts."""
        descriptor: Any = message.DESCRIPTOR
        present = dict(message.ListFields())
        parts = []
        for field in sorted(descriptor.fields, key=lambda field: field.number):
            if field in present:
                parts.append(self._overridden(field) + self._present(field, present[field]))
            elif not (field.has_presence or field.is_repeated) and self._takes("defaults"):
                parts.append(self._overridden(field) + self._field(field, field.default_value))
            if self._takes("wrong wire types"):
                others = {VARINT, FIXED64, BYTES, FIXED32} - {WIRE_TYPES.get(field.type, VARINT)}
                parts.append(self._unknown(field.number, self._chance.choice(sorted(others))))
        if self._takes("unknown fields"):
            wire_type = self._chance.choice((VARINT, FIXED64, BYTES, GROUP, FIXED32))
            parts.append(self._unknown(self._chance.choice((15, 99, 1 << 28)), wire_type))
        if self._takes("order"):
            self._chance.shuffle(parts)
        return parts

    def _overridden(self, field: Any) -> bytes:
        """Return a field that has no effect if `field` follows it."""
        if field.containing_oneof is not None and self._takes("rivals in a oneof"):
            rival = self._chance.choice([each for each in field.containing_oneof.fields if each is not field])
            if rival.type == FieldDescriptor.TYPE_MESSAGE:
                return self._in_bytes(rival.number, b"")
            return self._field(rival, _scalar(rival, self._chance))
        if field.type != FieldDescriptor.TYPE_MESSAGE and self._takes("repetitions"):
            return self._field(field, _scalar(field, self._chance))
        return b""

    def _present(self, field: Any, value: Any) -> bytes:
        if field.is_repeated:
            return b"".join([self._in_bytes(field.number, self.message(each)) for each in value])
        if field.type != FieldDescriptor.TYPE_MESSAGE:
            return self._field(field, value)
        parts = self._fields(value)
        at = self._chance.randrange(len(parts) + 1)
        pieces = (parts[:at], parts[at:]) if self._takes("split messages") else (parts,)
        return b"".join([self._in_bytes(field.number, b"".join(piece)) for piece in pieces])

    def _field(self, field: Any, value: bytes | str | int) -> bytes:
        if not isinstance(value, int):
            return self._in_bytes(field.number, value.encode() if isinstance(value, str) else value)
        if self._takes("excess bits"):
            if field.type == FieldDescriptor.TYPE_ENUM:
                value += 1 << 40
            elif field.type == FieldDescriptor.TYPE_BOOL:
                value <<= self._chance.choice((1, 40))
        return self._tag(field.number, VARINT) + self._varint(value, 10)

    def _unknown(self, number: int, wire_type: int) -> bytes:
        content = {VARINT: b"\1", FIXED64: bytes(8), BYTES: b"\0", FIXED32: bytes(4)}
        rest = self._tag(number, END_GROUP) if wire_type == GROUP else content[wire_type]
        return self._tag(number, wire_type) + rest

    def _in_bytes(self, number: int, content: bytes) -> bytes:
        return self._tag(number, BYTES) + self._varint(len(content), 5) + content

    def _tag(self, number: int, wire_type: int) -> bytes:
        tag = number << 3 | wire_type
        return _varint(tag, self._chance.randint(6, 10)) if self._takes("long tags") else self._varint(tag, 5)

    def _varint(self, number: int, length_max: int) -> bytes:
        return _varint(number, self._chance.randint(2, length_max) if self._takes("long varints") else 1)


def _varint(number: int, length_min: int) -> bytes:
    number &= (1 << 64) - 1
    length = max(length_min, -(-number.bit_length() // 7))
    return bytes(number >> 7 * at & 0x7F | (0x80 if at < length - 1 else 0) for at in range(length))
