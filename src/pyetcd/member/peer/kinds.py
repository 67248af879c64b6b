"""The two kinds of streams between members."""

from __future__ import annotations

from typing import Final, NamedTuple


class StreamKind(NamedTuple):
    """`text` names the stream in log lines, and `picked` in the line about a dropped message. A request for
    the stream goes to `path` followed by the requester's ID."""

    text: str
    path: str
    picked: str


MSGAPP: Final = StreamKind("stream MsgApp v2", "/raft/stream/msgapp", "streamMsgAppV2")
MESSAGE: Final = StreamKind("stream Message", "/raft/stream/message", "streamMsg")
