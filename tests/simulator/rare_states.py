"""The rare states that the rules of docs/internals/safety.md are about, and which of them a run has entered.

A check that passes says nothing about a state that no run enters. So `make simulate` counts the runs that
enter each, and names those that none did. Whoever sees a state calls `enter`.

Two rules have no state. A simulated handler that fails is a violation, and the cycle collector never runs.
"""

from __future__ import annotations

from enum import Enum


class State(Enum):
    """The states in the order of their rules. A comment names each rule."""

    # Applying is a pure function
    QUOTA_REACHED = "one member's quota raises an alarm for all"
    # Nothing is promised before it is durable
    ENTRIES_LOST = "a start lacks entries that were written"
    VOTE_LOST = "a start lacks a term or a vote that was written"
    IN_DOUBT = "a member finds that it may have lost entries"
    # A member's files never pass its durable log
    APPLIED_AHEAD = "an entry is applied before it is durable there"
    APPLIED_AND_LOST = "a start lacks an entry that its member had applied"
    # Raft's voters and learners equal the member list
    CHANGE_OVERTAKEN = "a snapshot covers a change of members that waits to be applied"
    # A read takes its index only from a later request
    ROUNDS_OVERLAP = "a read index arrives while a later request is under way"
    # A leader answers at once only if it and the sender are a quorum
    PAIR_IS_QUORUM = "a follower that is a quorum with its leader binds a request for a read index"
    PAIR_IS_NO_QUORUM = "a follower that is no quorum with its leader binds a request for a read index"
    REPLACED_LEADER_ASKED = "a read index is asked of a leader that has a successor"
    # Only a member that is alone answers without ReadIndex
    SOLE_VOTER_LAGS = "a sole voter has yet to apply the entry by which another member knows of two"
    # Members of two incarnations never replicate to each other, and the worse copy yields
    INCARNATIONS_MEET = "members of two incarnations meet"
    DATA_DIFFERS = "a member's data is found to differ"
    # A write is sent again only if it certainly had no effect
    UNANSWERED_WRITE_APPLIED = "a write is applied whose client got no answer"
    # A member proposes a write again only if its first proposal can never commit
    PROPOSED_AGAIN = "a write is proposed again in a later term"
    # A write that a change of users or roles has outdated is proposed again
    OUTDATED_REPEATED = "a member takes a write back that was refused for an old auth revision"
    # A stranded member turns a write away only while no copy of it can commit
    TURNED_AWAY = "a stranded member turns a write away"
    # A watch is moved only if its client will resume each watcher exactly
    WATCH_MOVED = "a stranded member moves a watch"
    # A request ends with its caller
    GIVEN_UP = "a client gives up a write that waits for a leader"
    # A lock never has two holders
    PLACE_RELEASED = "a leader deletes the key of a cancelled call of Lock"
    # Only the current leader expires and renews leases
    REPLACED_LEADER_RENEWS = "a renewal reaches the peer port of a leader that has a successor"
    # A leader that lags loses no renewal
    LAGGING_LEADER_RENEWS = "a renewal reaches the peer port of a leader that has entries to apply"
    # The applied index is committed together with the data
    APPLIED_AGAIN = "a start has to apply entries again"
    # A member starts after any ordinary crash, but not with damage to synced data
    WRITE_TORN = "a start finds only a part of an append"
    DAMAGE_REFUSED = "a start refuses a damaged file"
    # A start reads exactly a log that the member had
    LONG_TAIL_REPLACED = "a leader's entries replace ten or more"
    MARKER_IN_REPLACED_TAIL = "a start finds replaced entries beyond its marker and its last entry"
    MARKER_AFTER_FORCING = "a start finds the same in a log that --force-new-cluster has cut"
    TAIL_BEYOND_SNAPSHOT = "a start finds entries that a received snapshot has replaced, beyond its index"
    MARKER_UNCOMMITTED = "a start finds a received snapshot's marker without its commit index"
    CHANGES_UNCOMMITTED = "a start finds two changes of members beyond the written commit index"
    # A leader sends from its disk only entries that are in its log now
    SENT_FROM_DISK = "a leader sends an entry that has left its cache"
    REPLACEMENT_SENT_FROM_DISK = "a leader sends such an entry, which has replaced another in its files"
    EARLIER_START_SENT_FROM_DISK = "a leader sends such an entry, which an earlier start has written"
    SNAPSHOT_FOR_RETURNING = (
        "a leader that may use its disk sends a snapshot to a member that has had entries"
    )
    # A start trusts only what is on the disk
    CACHE_DIFFERS = "a member starts while the page cache has what the disk lacks"
    # The autopilot replaces a member only if it belongs, is wanted, and can write
    STRANGER_WAITS = "the autopilot refuses a member of another cluster"
    UNWANTED_WAITS = "the autopilot refuses a member that an operator has removed"
    # The archive trusts neither leadership nor clocks, and can be restored while it is healthy
    WRITERS_COMPETE = "a member writes an object that the archive has already"
    BASES_DELETED = "the archive loses all bases"
    # A timeline belongs to one cluster
    ARCHIVE_SHARED = "two timelines of one archive are written by turns"
    # The loop waits for nothing outside the process
    FROZEN = "a member applies an entry while its file system is frozen"
    # A member hides a stalled disk only for a bounded time
    HALTED = "a stalled disk halts linearizable reads"
    # A leader that disks hold up gives up the leadership
    HANDED_OVER = "a leader hands over because of its disk"
    # A refused connection frees only one vote
    LEADER_REJECTED = "a follower forgets its leader while a firewall rejects connections"
    # Long work is sliced, and no client starves the others
    READ_OVERTAKEN = "keys change while a read pauses"
    NO_ROOM = "a client waits for the memory budget"
    # Background work ends
    JOB_CANCELLED = "a job is given up after its first slice"


LOGGED = {
    b"may have lost entries": State.IN_DOUBT,
    b"belongs to one with the same token": State.INCARNATIONS_MEET,
    b"'s data differs": State.DATA_DIFFERS,
    b"is corrupt at offset": State.DAMAGE_REFUSED,
    b"not a bbolt database": State.DAMAGE_REFUSED,
    b"the peers are in cluster": State.STRANGER_WAITS,
    b"it has been removed from the cluster; to bring it back": State.UNWANTED_WAITS,
    b"linearizable reads now wait for the disk": State.HALTED,
    b"handing leadership over": State.HANDED_OVER,
}

entered: set[State] = set()  # by the runs of this process, since it was last cleared


def enter(state: State, has_happened: object = True) -> None:
    if has_happened:
        entered.add(state)


def enter_logged(line: bytes) -> None:
    """Enter the states that a member's log line shows."""
    entered.update(state for text, state in LOGGED.items() if text in line)
