"""What peers send. An input is one byte for the parser, one for the size of chunks, and then the bytes.

The hand-written parsers must agree with protobuf's, and a stream reads the same however it is cut.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial

from pyetcd.member.peer import lease_batch, lock_key_release
from pyetcd.member.peer.frames import LINK_HEARTBEAT, BadStream, MessageDecoder, MessageEncoder
from pyetcd.member.peer.msgappv2 import Batches, MsgAppV2Decoder, MsgAppV2Encoder
from pyetcd.proto import raft_pb2
from pyetcd.raft import Entry, EntryType, InvalidMessage, Message, MessageType
from pyetcd.raft.codec import (
    conf_change_of,
    decode_entry,
    decode_message,
    encode_message,
    entry_head,
    read_entry,
)
from tests.fuzz.target import Target

LIMIT_BYTES = 1 << 16
_UNKNOWN_FIELD = b"\xf8\x01\x00"  # at the start, it leaves a message to protobuf


def _message(data: bytes, _: int) -> None:
    message = _or_none(decode_message, data)
    assert message == _or_none(decode_message, _UNKNOWN_FIELD + data)
    if message is not None:
        assert decode_message(encode_message(message)) == message
        for entry in message.entries:
            _check_entry(entry)


def _entry(data: bytes, _: int) -> None:
    entry = _or_none(lambda data: read_entry(b"\x10" + data + b"\x22\0", 1, 1 + len(data)), data)
    assert entry == _or_none(decode_entry, data)
    if entry is not None:
        _check_entry(entry)


def _check_entry(entry: Entry) -> None:
    assert entry.size == len(entry_head(entry) + entry.data)
    if entry.type != EntryType.EntryNormal:
        with suppress(InvalidMessage):
            conf_change_of(entry)


def _or_none(parse: Callable[[bytes], object], data: bytes):
    try:
        return parse(data)
    except InvalidMessage:
        return None


def _stream(new: Callable[[], MessageDecoder | MsgAppV2Decoder], data: bytes, chunk_bytes: int) -> None:
    def read(step: int) -> list[Message] | None:
        decoder = new()
        try:
            return [each for at in range(0, len(data), step) for each in decoder.feed(data[at : at + step])]
        except BadStream:
            return None

    assert read(len(data) + 1) == read(chunk_bytes)


def _calls(data: bytes, _: int) -> None:
    if (numbers := lease_batch.decode_numbers(data)) is not None:
        assert lease_batch.encode_numbers(numbers) == data
    if (release := lock_key_release.decode_release(data)) is not None:
        assert lock_key_release.encode_release(release) == data


PARSERS = [
    _message,
    _entry,
    partial(_stream, lambda: MessageDecoder(LIMIT_BYTES)),
    partial(_stream, lambda: MsgAppV2Decoder(1, 2, limit_bytes=LIMIT_BYTES)),
    _calls,
]


def _run(data: bytes) -> None:
    if len(data) >= 2:
        PARSERS[data[0] % len(PARSERS)](data[2:], data[1] + 1)


def peers() -> Target:
    joint = raft_pb2.ConfChangeV2(transition=1, changes=[{"type": 0, "node_id": 3}], context=b"{}")
    entries = [
        Entry(200, 1, 0, b"d" * 130),
        Entry(200, 2, 1, raft_pb2.ConfChange(type=3, node_id=1 << 63).SerializeToString()),
        Entry(200, 3, 2, joint.SerializeToString()),
        Entry(200, 300, 0, b""),
    ]
    append = partial(Message, MessageType.MsgApp, to=1, from_=(1 << 63) + 2, term=200, log_term=200)
    appends = [append(index=0, entries=entries[:2]), append(index=2, entries=entries[2:], commit=2)]
    others = [
        Message(MessageType.MsgHeartbeat, to=1, from_=2, term=2, commit=3, context=b"c"),
        Message(MessageType.MsgAppResp, to=1, from_=2, term=3, index=4, reject=True, reject_hint=2),
    ]
    metadata = {"index": 9, "term": 2, "conf_state": {"voters": [1, 2], "learners": [3]}}
    snapshot = raft_pb2.Message(type=7, to=1, snapshot={"data": b"{}", "metadata": metadata})
    plain, short = MessageEncoder(), MsgAppV2Encoder(Batches())
    seeds = [
        [*map(encode_message, appends + others), snapshot.SerializeToString()],
        [entry_head(each) + each.data for each in entries],
        [LINK_HEARTBEAT + b"".join(plain.encode(each)[0] for each in appends + others)],
        [short.heartbeat + b"".join(short.encode(each)[0] for each in appends)],
        [lock_key_release.encode_release(lock_key_release.Release(b"lock/12", 2, 3, 4))],
    ]
    return Target(_run, [bytes([kind, 6]) + seed for kind, some in enumerate(seeds) for seed in some])
