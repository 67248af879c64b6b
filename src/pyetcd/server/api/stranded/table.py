"""The one table of what a stranded member does with a call. The first row that fits decides.

A call moves only if its client's library sends it again unnoticed, so no program gets an answer that etcd
would not give. A call that fits no row is held. docs/reference/failures.md has the reasons at length.
"""

from __future__ import annotations

from enum import Enum, Flag, auto
from typing import Final

from pyetcd.member.client_requests.clients import REPEATING, Client


class Call(Flag):
    LOCAL = auto()  # the member has all that it needs for it
    READ = auto()  # a linearizable Range
    STREAMED_READ = auto()
    REQUEST = auto()  # any other that needs the quorum and has had no effect, also a single renewal
    RENEWALS = auto()  # a keep-alive stream without a deadline
    WATCH = auto()  # one that is new, or has no token
    TOKEN_WATCH = auto()
    TOKEN_LOCK_WAIT = auto()  # a watch of a key that is named after its lease


class Quorum(Flag):
    LIVES = auto()  # the member hears a leader
    SILENT = auto()  # a cut and a lost quorum look alike
    REFUSES = auto()  # all other voters refuse connections: they have ended, or a firewall rejects


class Action(Enum):
    SERVE = auto()
    REFUSE = auto()  # with `no leader`, as etcd does
    HOLD = auto()  # it waits here, and fares as in etcd
    MOVE = auto()  # it is turned away, and its client sends it again


EVERYONE: Final = ~Client(0)
WATCHES: Final = Call.WATCH | Call.TOKEN_WATCH | Call.TOKEN_LOCK_WAIT
LEADERLESS: Final = Quorum.SILENT | Quorum.REFUSES
ALWAYS: Final = Quorum.LIVES | LEADERLESS

# The client, the call, whether the row is only for calls that require a leader, the quorum, and the action.
ROWS: Final = (
    (EVERYONE, Call.LOCAL, False, ALWAYS, Action.SERVE),
    # Its client has asked to be told. Moved, it could wait for ever at a member that it cannot reach.
    (EVERYONE, WATCHES, True, LEADERLESS, Action.REFUSE),
    # These go elsewhere after etcd's own refusal.
    (REPEATING | Client.JETCD, Call.READ, True, LEADERLESS, Action.REFUSE),
    (Client.GO, Call.RENEWALS, True, LEADERLESS, Action.REFUSE),
    (Client.OURS, ~Call.LOCAL, True, LEADERLESS, Action.REFUSE),
    (REPEATING | Client.JETCD, Call.READ, False, ALWAYS, Action.MOVE),
    (REPEATING, Call.REQUEST, False, ALWAYS, Action.MOVE),
    # Our etcdctl requires a leader if it has other endpoints. Go's client never repeats this call.
    (Client.OURS, Call.STREAMED_READ, True, ALWAYS, Action.MOVE),
    # Go's client requires a leader. A Go program that drives the stream itself might not open it again.
    (Client.GO, Call.RENEWALS, True, ALWAYS, Action.MOVE),
    (Client.OURS, Call.RENEWALS, False, ALWAYS, Action.MOVE),
    (REPEATING | Client.GO_PROXY, Call.WATCH, False, ALWAYS, Action.MOVE),
    # Go's client logs in for each new stream, and gives its watchers up if that keeps failing.
    (REPEATING | Client.GO_PROXY, Call.TOKEN_WATCH | Call.TOKEN_LOCK_WAIT, False, Quorum.LIVES, Action.MOVE),
    # That takes minutes, by which time a waiter's session has ended anyway.
    (Client.GO, Call.TOKEN_LOCK_WAIT, False, Quorum.SILENT, Action.MOVE),
)


def decide(client: Client, call: Call, requires_leader: bool, quorum: Quorum) -> Action:
    for clients, calls, only_if_required, quorums, action in ROWS:
        fits = client in clients and call in calls and quorum in quorums
        if fits and (requires_leader or not only_if_required):
            return action
    return Action.HOLD


def may_ask_to_reconnect(client: Client, quorum: Quorum) -> bool:
    """Return whether the client is tested to survive a GOAWAY, and its balancer may have another member."""
    return client is not Client.UNKNOWN and quorum is not Quorum.REFUSES
