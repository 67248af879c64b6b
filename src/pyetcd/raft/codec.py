"""Encodes and decodes messages, entries and membership changes in etcd's `raftpb` format.

Ordinary messages use hand-written code. Snapshots, membership changes and unusual encodings go through the
generated `raft_pb2`. An entry is encoded as a short head followed by its data, so only the final join copies
the data. As in etcd, term and index are always written, and type and data only when set.

Malformed input always raises `InvalidMessage`.
"""

from __future__ import annotations

from typing import Final

from google.protobuf.message import DecodeError
from google.protobuf.message import Message as ProtobufMessage
from google.protobuf.unknown_fields import UnknownFieldSet

from pyetcd.proto import raft_pb2 as pb
from pyetcd.proto.splice import field_bytes, varint, varint_end, varint_of
from pyetcd.raft.changes import (
    AnyConfChange,
    ConfChange,
    ConfChangeSingle,
    ConfChangeType,
    ConfChangeV2,
    Transition,
)
from pyetcd.raft.errors import InvalidMessage
from pyetcd.raft.types import (
    ConfState,
    Entry,
    EntryType,
    Message,
    MessageType,
    Snapshot,
    SnapshotMetadata,
)

IDS_CACHED: Final = 64

_TYPES: Final = list(MessageType)  # by number
_ENTRY_TYPES: Final = list(EntryType)
_TO: Final = 0x10  # tags of the fields of Message
_FROM: Final = 0x18
_MESSAGE_TERM: Final = 0x20
_LOG_TERM: Final = 0x28
_MESSAGE_INDEX: Final = 0x30
_ENTRIES: Final = 0x3A
_COMMIT: Final = 0x40
_REJECT: Final = 0x50
_REJECT_HINT: Final = 0x58
_CONTEXT: Final = 0x62
_VOTE: Final = 0x68
_TYPE: Final = 0x08  # tags of the fields of Entry; the first is also that of Message
_TERM: Final = 0x10
_INDEX: Final = 0x18
_DATA: Final = 0x22
_MESSAGE_ENTRIES: Final = b"\x3a"  # field 7 of Message, length-delimited


# Member IDs have 64 bits, and arithmetic on such numbers allocates at each step: 0.7 us for one ID.
_encoded_ids: Final[dict[int, bytes]] = {}
_decoded_ids: Final[dict[bytes, int]] = {}


def _encode_id(id: int) -> bytes:
    encoded = _encoded_ids.get(id)
    if encoded is None:
        if len(_encoded_ids) >= IDS_CACHED:
            _encoded_ids.clear()
        encoded = _encoded_ids[id] = varint(id)
    return encoded


def _decode_id(encoded: bytes) -> int:
    id = _decoded_ids.get(encoded)
    if id is None:
        if len(_decoded_ids) >= IDS_CACHED:
            _decoded_ids.clear()
        id = _decoded_ids[encoded] = varint_of(encoded, 0, len(encoded))
    return id


def entry_head(entry: Entry) -> bytes:
    """Encode an entry without its data. `entry_head(e) + e.data` is the full encoding, of `e.size` bytes."""
    head = b"\x10" + varint(entry.term) + b"\x18" + varint(entry.index)
    if entry.type:
        head = b"\x08" + varint(entry.type) + head
    if entry.data:
        head += b"\x22" + varint(len(entry.data))
    return head


def read_entry(data: bytes, start: int, end: int) -> Entry:
    """The entry whose encoding is `data[start:end]`. Raises InvalidMessage."""
    entry = _short_entry(data, start, end)
    return decode_entry(data[start:end]) if entry is None else entry


def decode_entry(data: bytes) -> Entry:
    """Decode an entry in any encoding, through protobuf. Raises InvalidMessage."""
    return _entry(_parse(pb.Entry(), data))


def _entry(parsed: pb.Entry) -> Entry:
    return Entry(parsed.Term, parsed.Index, parsed.Type, parsed.Data)


# Messages


def encode_message(message: Message) -> bytes:
    """Encode a message for a peer. `responses` are local and are left out."""
    return b"".join(encode_message_parts(message))


def encode_message_parts(message: Message) -> list[bytes]:
    """Encode a message as a list of parts, without copying the entries' data."""
    head = b"\x08%b\x10%b\x18%b\x20%b\x28%b\x30%b\x40%b" % (
        varint(message.type),
        _encode_id(message.to),
        _encode_id(message.from_),
        varint(message.term),
        varint(message.log_term),
        varint(message.index),
        varint(message.commit),
    )
    if message.snapshot is not None:
        head += field_bytes(9, _snapshot_pb(message.snapshot).SerializeToString())
    head += (b"\x50\x01\x58" if message.reject else b"\x50\x00\x58") + varint(message.reject_hint)
    if message.context:
        head += field_bytes(12, message.context)
    if message.vote:
        head += b"\x68" + varint(message.vote)
    parts = [head]
    for entry in message.entries:  # a repeated field may appear anywhere, so it can come last
        parts += (_MESSAGE_ENTRIES + varint(entry.size) + entry_head(entry), entry.data)
    return parts


def decode_message(data: bytes) -> Message:
    """Raises InvalidMessage."""
    short = _short_message(data)
    if short is not None:
        return short
    parsed = _parse(pb.Message(), data)
    if not parsed.HasField("type"):  # protobuf treats an unknown enum value as a missing field
        raise InvalidMessage("unknown message type")
    return Message(
        MessageType(parsed.type),
        to=parsed.to,
        from_=getattr(parsed, "from"),
        term=parsed.term,
        log_term=parsed.logTerm,
        index=parsed.index,
        entries=[_entry(e) for e in parsed.entries],
        commit=parsed.commit,
        vote=parsed.vote,
        snapshot=_snapshot(parsed.snapshot) if parsed.HasField("snapshot") else None,
        reject=parsed.reject,
        reject_hint=parsed.rejectHint,
        context=parsed.context,
    )


def _short_message(data: bytes) -> Message | None:
    """Decode an ordinary message without a snapshot, or return None to fall back to protobuf.

    Every batch and every round of reads brings several. This saves 9% of a cluster's CPU for linearizable
    gets, and 2 to 4% for puts.
    """
    at, end = 2, len(data)
    if end < at or data[0] != _TYPE or data[1] >= len(_TYPES):
        return None
    entries: list[Entry] = []
    message = Message(_TYPES[data[1]], entries=entries)
    while at + 1 < end:
        tag, number = data[at], data[at + 1]
        start, at = at + 1, at + 2
        if number >= 0x80:
            at = varint_end(data, start, end)
            if tag not in (_TO, _FROM):
                if not at:
                    return None
                number = varint_of(data, start, at)
            else:
                at = at or start + 10  # half of all member IDs have the top bit set, which takes a tenth byte
                if at > end or (at == start + 10 and data[at - 1] != 1):
                    return None
                number = _decode_id(data[start:at])
        if tag not in (_CONTEXT, _ENTRIES):
            if not _set_number(message, tag, number):
                return None
            continue
        start, at = at, at + number
        if at > end:
            return None
        if tag == _CONTEXT:
            message.context = data[start:at]
        elif (entry := _short_entry(data, start, at)) is not None:
            entries.append(entry)
        else:
            return None
    return message if at == end else None


def _set_number(message: Message, tag: int, number: int) -> bool:
    """Return False if the tag is not that of a number."""
    if tag == _TO:
        message.to = number
    elif tag == _FROM:
        message.from_ = number
    elif tag == _MESSAGE_TERM:
        message.term = number
    elif tag == _LOG_TERM:
        message.log_term = number
    elif tag == _MESSAGE_INDEX:
        message.index = number
    elif tag == _COMMIT:
        message.commit = number
    elif tag == _REJECT:
        message.reject = number != 0
    elif tag == _REJECT_HINT:
        message.reject_hint = number
    elif tag == _VOTE:
        message.vote = number
    else:
        return False
    return True


def _short_entry(data: bytes, at: int, end: int) -> Entry | None:
    """Decode `data[at:end]`, or return None unless its fields are known, unique and in ascending order."""
    term = index = kind = 0
    content = b""
    last = 0
    while at < end:
        tag = data[at]
        behind = varint_end(data, at + 1, end)
        if tag <= last or not behind:
            return None
        last = tag
        number = varint_of(data, at + 1, behind)
        at = behind
        if tag == _DATA:
            at += number
            if at > end:
                return None
            content = data[behind:at]
        elif tag == _TERM:
            term = number
        elif tag == _INDEX:
            index = number
        elif tag == _TYPE and number < len(_ENTRY_TYPES):
            kind = number
        else:
            return None
    return Entry(term, index, kind, content)


# States


def encode_conf_state(state: ConfState) -> bytes:
    return _conf_state_pb(state).SerializeToString()


def decode_conf_state(data: bytes) -> ConfState:
    """Raises InvalidMessage."""
    return conf_state_from_pb(_parse(pb.ConfState(), data))


def _snapshot_pb(snapshot: Snapshot) -> pb.Snapshot:
    metadata = pb.SnapshotMetadata(
        conf_state=_conf_state_pb(snapshot.metadata.conf_state), index=snapshot.index, term=snapshot.term
    )
    return pb.Snapshot(data=snapshot.data or None, metadata=metadata)


def _snapshot(parsed: pb.Snapshot) -> Snapshot:
    meta = parsed.metadata
    return Snapshot(SnapshotMetadata(meta.index, meta.term, conf_state_from_pb(meta.conf_state)), parsed.data)


def _conf_state_pb(state: ConfState) -> pb.ConfState:
    return pb.ConfState(
        voters=state.voters,
        learners=state.learners,
        voters_outgoing=state.voters_outgoing,
        learners_next=state.learners_next,
        auto_leave=state.auto_leave,
    )


def conf_state_from_pb(parsed: pb.ConfState) -> ConfState:
    return ConfState(
        tuple(parsed.voters),
        tuple(parsed.learners),
        tuple(parsed.voters_outgoing),
        tuple(parsed.learners_next),
        parsed.auto_leave,
    )


# Membership changes


def encode_conf_change(change: AnyConfChange | None) -> tuple[EntryType, bytes]:
    """Type and data of the entry that proposes `change`; None means to leave a joint configuration."""
    if change is None:
        return EntryType.EntryConfChangeV2, b""
    if isinstance(change, ConfChange):
        v1 = pb.ConfChange(
            id=change.id or None,
            type=pb.ConfChangeType.Name(change.type),
            node_id=change.node_id,
            context=change.context or None,
        )
        return EntryType.EntryConfChange, v1.SerializeToString()
    v2 = pb.ConfChangeV2(
        transition=pb.ConfChangeTransition.Name(change.transition),
        changes=[
            pb.ConfChangeSingle(type=pb.ConfChangeType.Name(c.type), node_id=c.node_id)
            for c in change.changes
        ],
        context=change.context or None,
    )
    return EntryType.EntryConfChangeV2, v2.SerializeToString()


def conf_change_of(entry: Entry) -> AnyConfChange:
    """The change that `entry` proposes. InvalidMessage for damaged data or an entry of another type."""
    if entry.type == EntryType.EntryConfChange:
        v1 = _parse(pb.ConfChange(), entry.data)
        _refuse_unknown(v1, pb.ConfChange.TYPE_FIELD_NUMBER)
        return ConfChange(ConfChangeType(v1.type), v1.node_id, v1.context, v1.id)
    if entry.type == EntryType.EntryConfChangeV2:
        v2 = _parse(pb.ConfChangeV2(), entry.data)
        _refuse_unknown(v2, pb.ConfChangeV2.TRANSITION_FIELD_NUMBER)
        for single in v2.changes:
            _refuse_unknown(single, pb.ConfChangeSingle.TYPE_FIELD_NUMBER)
        changes = tuple(ConfChangeSingle(ConfChangeType(c.type), c.node_id) for c in v2.changes)
        return ConfChangeV2(Transition(v2.transition), changes, v2.context)
    raise InvalidMessage(f"entry {entry.index} is not a membership change")


def _refuse_unknown(parsed: ProtobufMessage, enum_field: int) -> None:
    """Reject an unknown enum value. Protobuf would read it as the first known one, such as "add a voter"."""
    unknown = UnknownFieldSet(parsed)
    if any(unknown[i].field_number == enum_field for i in range(len(unknown))):
        raise InvalidMessage("unknown kind of membership change")


def _parse[P: ProtobufMessage](into: P, data: bytes) -> P:
    try:
        into.ParseFromString(data)
    except DecodeError as error:
        raise InvalidMessage(f"{type(into).__name__} cannot be read: {error}") from None
    return into
