"""The states of a watcher, and the moves between them.

A watcher is in exactly one state. Only `Watcher.move` changes it. That method asserts that `MOVES` lists the
move, and logs "watcher moved" with the reason at debug level.

    state        the watcher                                    it is kept in
    NEW          is being created
    FUTURE       waits for its start revision                   `WatchHub._future`
    LIVE         receives each change as it happens             a group of `WatchHub._live`
    QUEUED       is behind and waits for a catch-up round       `CatchUp._queue`
    CATCHING_UP  reads history from the backend                 a group of `Round.audience`
    STALLED      waits for its stream to become writable        `WatchStream.stalled`
    IN_PIECES    gets a revision that is too large to hold      `LargeMessages`
    COMPACTED    has ended, but keeps its ID until canceled     `WatchStream.watchers` only
    GONE         was canceled, or its stream was closed
"""

from __future__ import annotations

from typing import Final, Literal

type WatcherState = Literal[
    "new", "future", "live", "queued", "catching-up", "stalled", "in-pieces", "compacted", "gone"
]

NEW: Final = "new"
FUTURE: Final = "future"
LIVE: Final = "live"
QUEUED: Final = "queued"
CATCHING_UP: Final = "catching-up"
STALLED: Final = "stalled"
IN_PIECES: Final = "in-pieces"
COMPACTED: Final = "compacted"
GONE: Final = "gone"

_CANCELED: Final = "it was canceled or its stream was closed"
_STREAM_FULL: Final = "its stream is full"
_HISTORY_LOST: Final = "its next revision is compacted"

# MOVES[from][to] is the reason for the move.
MOVES: Final[dict[WatcherState, dict[WatcherState, str]]] = {
    NEW: {
        LIVE: "it starts at the next revision",
        QUEUED: "it starts at a past revision",
        FUTURE: "it starts after the next revision",
        COMPACTED: _HISTORY_LOST,
    },
    FUTURE: {
        LIVE: "the store reached its start revision",
        QUEUED: "a snapshot took the store past its start revision",
        GONE: _CANCELED,
    },
    LIVE: {
        STALLED: _STREAM_FULL,
        QUEUED: "a bulk change, a snapshot or a previous value must be read from the backend",
        LIVE: "a snapshot replaced the store at the same revision",
        FUTURE: "a snapshot replaced the store at an earlier revision",
        GONE: _CANCELED,
    },
    QUEUED: {
        CATCHING_UP: "it joined a catch-up round",
        COMPACTED: _HISTORY_LOST,
        GONE: _CANCELED,
    },
    CATCHING_UP: {
        LIVE: "its round reached the current revision",
        STALLED: _STREAM_FULL,
        IN_PIECES: "there is no memory to build its message whole",
        QUEUED: "a snapshot ended its round",
        FUTURE: "its round got ahead of the live watchers",
        GONE: _CANCELED,
    },
    STALLED: {
        QUEUED: "its stream is writable again",
        GONE: _CANCELED,
    },
    IN_PIECES: {
        STALLED: "its message was sent, or its history has changed",
        GONE: _CANCELED,
    },
    COMPACTED: {GONE: _CANCELED},
    GONE: {},
}
