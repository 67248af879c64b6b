"""Formats raft's values for logs, as etcd does."""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.raft.changes import AnyConfChange
from pyetcd.raft.types import (
    ConfState,
)

_ESCAPES = {
    "\a": "\\a",
    "\b": "\\b",
    "\f": "\\f",
    "\n": "\\n",
    "\r": "\\r",
    "\t": "\\t",
    "\v": "\\v",
    "\\": "\\\\",
    '"': '\\"',
}


def quote(data: bytes) -> str:
    """`data` as a Go string literal."""
    parts = []
    for char in data.decode("utf-8", "surrogateescape"):
        code = ord(char)
        if char in _ESCAPES:
            parts.append(_ESCAPES[char])
        elif 0xDC80 <= code <= 0xDCFF:  # an invalid UTF-8 byte
            parts.append(f"\\x{code - 0xDC00:02x}")
        elif char.isprintable():
            parts.append(char)
        elif code < 0x80:
            parts.append(f"\\x{code:02x}")
        else:
            parts.append(f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}")
    return f'"{"".join(parts)}"'


def describe_conf_state(state: ConfState) -> str:
    def ids(values: Sequence[int]) -> str:
        return f"[{' '.join(map(str, values))}]"

    return (
        f"Voters:{ids(state.voters)} VotersOutgoing:{ids(state.voters_outgoing)} "
        f"Learners:{ids(state.learners)} "
        f"LearnersNext:{ids(state.learners_next)} AutoLeave:{str(state.auto_leave).lower()}"
    )


def describe_conf_change(change: AnyConfChange) -> str:
    """Return the long form, which is logged when a change is refused."""
    v2 = change.as_v2()
    text = f"transition:{v2.transition.name}"
    for single in v2.changes:
        text += f" changes:{{type:{single.type.name} node_id:{single.node_id}}}"
    return f"{text} context:{quote(v2.context)}" if v2.context else text
