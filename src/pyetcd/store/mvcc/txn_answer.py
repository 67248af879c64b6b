"""Assembles a TxnResponse once all its inner responses are complete.

As in etcd, the header of an inner response holds only the revision. A nested transaction's header is empty.
"""

from __future__ import annotations

from typing import Final

from pyetcd.proto.splice import varint
from pyetcd.store.mvcc.answer import Answer, Job
from pyetcd.store.mvcc.left_out import LeftOut
from pyetcd.store.mvcc.ranges import Parts

RANGE_TAG, PUT_TAG, DELETE_TAG, TXN_TAG = b"\x0a", b"\x12", b"\x1a", b"\x22"  # fields of ResponseOp
EMPTY_HEADER: Final = b"\x0a\x00"
SUCCEEDED: Final = b"\x10\x01"  # field 2 of TxnResponse; the first part of a body


class Pieces:
    """A TxnResponse without its header: (tag, header, body) of each ResponseOp; a body may still be a job."""

    __slots__ = ("pieces", "succeeded")

    def __init__(self, succeeded: bool) -> None:
        self.succeeded = succeeded
        self.pieces: list[tuple[bytes, bytes, Parts | Job[Parts] | Pieces]] = []


def _waits(pieces: Pieces) -> bool:
    for _, _, body in pieces.pieces:
        if isinstance(body, list):
            continue
        if not isinstance(body, Pieces) or _waits(body):
            return True
    return False


def _head(tag: bytes, header: bytes, length: int) -> bytes:
    """A ResponseOp up to the body of its response, which has `length` bytes with its header."""
    head = tag + varint(length)
    return b"\x1a%b%b%b" % (varint(len(head) + length), head, header)


def _assemble(pieces: Pieces) -> Parts:
    """Fields 2 and 3 of the TxnResponse, once every body is there."""
    parts: Parts = [SUCCEEDED] if pieces.succeeded else []
    for tag, header, body in pieces.pieces:
        inner = _assemble(body) if isinstance(body, Pieces) else body
        assert isinstance(inner, list), "jobs have been run"
        length = len(header) + sum(map(len, inner)) if inner else len(header)
        parts.append(_head(tag, header, length))
        if inner:
            parts += inner
    return parts


def answer_of(revision: int, pieces: Pieces, left_out: LeftOut | None) -> Answer | Job[Answer]:
    if _waits(pieces):
        return _answer_later(revision, pieces, left_out)
    return Answer(revision, _assemble(pieces))


def answer_of_puts(revision: int, header: bytes, count: int) -> Answer:
    """Answer a transaction of `count` puts whose responses have only `header`."""
    pieces = Pieces(True)
    pieces.pieces.append((PUT_TAG, header, []))
    succeeded, response = _assemble(pieces)
    return Answer(revision, [succeeded, response * count])


def _answer_later(revision: int, pieces: Pieces, left_out: LeftOut | None) -> Job[Answer]:
    if left_out is not None:
        left_out.has_several_lists = True
    parts = yield from _assemble_later(pieces, left_out)
    return Answer(revision, parts)


def _assemble_later(pieces: Pieces, left_out: LeftOut | None) -> Job[Parts]:
    """Like `_assemble`, but run the jobs in turn. The lengths include what they leave out."""
    parts: Parts = [SUCCEEDED] if pieces.succeeded else []
    for tag, header, body in pieces.pieces:
        gaps, gap_bytes = (0, 0) if left_out is None else (len(left_out.gaps), left_out.size_bytes)
        if isinstance(body, list):
            inner = body
        elif isinstance(body, Pieces):
            inner = yield from _assemble_later(body, left_out)
        else:
            inner = yield from body
        length = len(header) + sum(map(len, inner))
        if left_out is not None:
            length += left_out.size_bytes - gap_bytes
            left_out.move(gaps, len(parts) + 1)
        parts.append(_head(tag, header, length))
        parts += inner
    return parts
