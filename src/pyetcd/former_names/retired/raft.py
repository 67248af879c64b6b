"""Encoders and decoders of Raft's types that 0.1.0 had."""

from __future__ import annotations

from pyetcd.proto import raft_pb2 as pb
from pyetcd.proto.splice import varint
from pyetcd.raft.codec import _parse, _snapshot, _snapshot_pb, entry_head
from pyetcd.raft.types import Entry, HardState, Snapshot


def encode_entry(entry: Entry) -> bytes:
    return entry_head(entry) + entry.data


def encode_hard_state(state: HardState) -> bytes:
    return b"\x08" + varint(state.term) + b"\x10" + varint(state.vote) + b"\x18" + varint(state.commit)


def decode_hard_state(data: bytes) -> HardState:
    """Raises InvalidMessage."""
    parsed = _parse(pb.HardState(), data)
    return HardState(parsed.term, parsed.vote, parsed.commit)


def encode_snapshot(snapshot: Snapshot) -> bytes:
    return _snapshot_pb(snapshot).SerializeToString()


def decode_snapshot(data: bytes) -> Snapshot:
    """Raises InvalidMessage."""
    return _snapshot(_parse(pb.Snapshot(), data))
