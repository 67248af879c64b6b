"""Writes raft's messages about elections, votes and leaders to the member's log output."""

from __future__ import annotations

from pyetcd.base import logs

# Several appends are under way at once, so two often acknowledge the same entry. etcd makes one at a time.
REPEATED_ACKNOWLEDGEMENT = "missing from unstable log; ignoring"

_log = logs.get("raft")


class RaftLogger:
    """Raft's `Logger`."""

    def debug(self, message: str, /) -> None:
        _log.debug(message)

    def info(self, message: str, /) -> None:
        if message.endswith(REPEATED_ACKNOWLEDGEMENT):
            _log.debug(message)
        else:
            _log.info(message)

    def warning(self, message: str, /) -> None:
        _log.warn(message)

    def error(self, message: str, /) -> None:
        _log.error(message)


def leader_line(id: int, before: int, now: int, term: int) -> None:
    """Log a change of leader, in the line that operators search for."""
    if before == now:
        return
    if not now:
        what = f"lost leader {before:x}"
    elif not before:
        what = f"elected leader {now:x}"
    else:
        what = f"changed leader from {before:x} to {now:x}"
    _log.info(f"raft.node: {id:x} {what} at term {term}")
