"""Brings watchers that are behind up to date, by reading history from the backend in shared slices.

A *round* is one pass over history. It has a reader that starts at some revision, and an audience of watchers
that want events from there on. In each turn of the loop, one round reads a slice of about a millisecond. When
a round reaches the current revision, its watchers become live.

Several rounds run side by side, so a watcher that is a few revisions behind does not wait for one that is a
million behind. Up to `ROUND_WATCHERS` watchers share a round, and identical watchers share its messages.

A round belongs to the connection whose watcher began it, and connections take turns, a slice each. One that
has no round may begin one beyond `ROUNDS`, so it never waits for the long histories of another.

The watchers of one stream take turns too. When a full stream becomes writable, one of them *has the turn*. It
begins a round, and the stream's other rounds pause until that one has ended or filled the stream.

Rules that hold here:

* A watcher belongs to at most one round. It joins before the round has read anything that it wants.
* Compacted history is never skipped silently. No compaction overtakes a watcher in a round (`is_reading`).
  One that has been overtaken elsewhere is canceled when its turn comes. As in etcd, the compact revision
  itself is still readable.
* A short history is sent as one message, as in etcd. A long one is flushed every few slices. While memory
  is short, a message has about `LIGHT_BYTES`.
* A round holds an incomplete revision only while there is memory for it. Otherwise its watchers leave, and
  get it in pieces (`watch.large_messages`).
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from operator import attrgetter
from typing import Final

from pyetcd.base.containers.fair_queue import LIGHT_BYTES, FairQueue
from pyetcd.store.mvcc.change import Change
from pyetcd.store.mvcc.watch.group import Audience, Group, Watcher
from pyetcd.store.mvcc.watch.large_messages import LargeEvents
from pyetcd.store.mvcc.watch.seams import History, Loop
from pyetcd.store.mvcc.watch.send import Sender, Stall
from pyetcd.store.mvcc.watch.states import CATCHING_UP, QUEUED

SLICE_CHANGES = 512  # read and matched in one turn: about 1 ms
SLICES_PER_FLUSH = 8
_TURN_SLICES = 64  # then a round that has found too little to fill its stream loses the turn
ROUND_BYTES = 1 << 20  # a round flushes at this size; what a full stream cannot take is read again
HELD_BYTES = LIGHT_BYTES  # so much of an incomplete revision is held for a group in any case
PART_BYTES: Final = 64  # what an event costs besides its bytes, until it is joined
ROUND_WATCHERS = 1024
ROUNDS = 8
FIRST_ROUNDS = 32  # beyond those, for connections that have none, and watchers that have the turn
NEAR_REVISIONS = 10_000  # a watcher joins a running round that is at most this far behind it
CLOSE_REVISIONS = 32  # the same, if it could have a first round instead
ADMIT_PER_TURN = 1024
RETRY_SECONDS = 0.005  # when history has nothing more to read yet (a large deletion is being settled)

_next_revision = attrgetter("next_revision")


class Round:
    """One pass over history.

    `unheard` holds changes that were read but not published, because their previous records are still being
    paged in, or did not fit into the slice. `call` is the stream of the watcher that began it.
    """

    __slots__ = ("audience", "call", "connection", "events", "has_turn", "slices", "unheard")

    def __init__(self, history: History, start_revision: int, connection: int = 0, call: int = 0) -> None:
        self.connection = connection
        self.call = call
        self.has_turn = False
        self.audience = Audience(history.previous_record)
        self.events = history.events(start_revision)
        self.slices = 0
        self.unheard: list[Change] = []

    @property
    def next_revision(self) -> int:
        """The first revision whose changes have not all been published."""
        return self.unheard[0].revision if self.unheard else self.events.next_revision

    def first_unsent(self, group: Group) -> int:
        """The first revision that the watchers of `group` may not have been sent."""
        return group.batches[0].first_revision if group.batches else self.next_revision

    def takes(self, watcher: Watcher, near: int) -> bool:
        """Return whether the watcher can join: it must be ahead of the reader, by at most `near`."""
        ahead = watcher.next_revision - self.events.next_revision
        # Once reading has begun, the next revision may be half read.
        return (0 if self.slices == 0 else 1) <= ahead <= near and self.audience.watchers < ROUND_WATCHERS


class CatchUp:
    """All watchers that are behind and whose streams are writable.

    Callbacks return watchers to the hub: `arrived` (up to date), `compacted`, `stall` and `in_pieces`.
    """

    def __init__(
        self,
        history: History,
        sender: Sender,
        loop: Loop,
        arrived: Callable[[list[Watcher]], None],
        compacted: Callable[[Watcher], None],
        stall: Stall,
        in_pieces: Callable[[Watcher, LargeEvents], None],
    ) -> None:
        self._history = history
        self._sender = sender
        self._loop = loop
        self._arrived = arrived
        self._compacted = compacted
        self._stall = stall
        self._in_pieces = in_pieces
        self._queue: dict[Watcher, bool] = {}  # whether each has its stream's turn
        self._rounds: list[Round] = []
        self._turns: FairQueue[Round] = FairQueue()
        self._scheduled = False
        self._is_stopped = False

    def __len__(self) -> int:
        return len(self._queue) + sum(each.audience.watchers for each in self._rounds)

    @property
    def pending_bytes(self) -> int:
        return sum(each.audience.pending_bytes for each in self._rounds)

    def is_reading(self, revision: int) -> bool:
        """Whether a watcher in a round needs what a compaction at `revision` removes."""
        groups = [
            group for each in self._rounds for group in each.audience if each.first_unsent(group) <= revision
        ]
        return any(watcher.needs(revision) for group in groups for watcher in group.watchers())

    def has_queued(self, revision: int) -> bool:
        """Like `is_reading`, for the watchers that wait for a round."""
        return bool(self.queued_before(revision))

    def queued_before(self, revision: int) -> list[Watcher]:
        return [watcher for watcher in self._queue if watcher.needs(revision)]

    def add(self, watcher: Watcher, has_turn: bool = False) -> None:
        """Let a watcher catch up from its `next_revision`."""
        watcher.move(QUEUED)
        self._queue[watcher] = has_turn
        self._schedule(True)

    def remove(self, watcher: Watcher) -> None:
        """Remove a watcher that is QUEUED or CATCHING_UP."""
        if watcher.state == QUEUED:
            del self._queue[watcher]
        else:
            assert watcher.group is not None, "a watcher that catches up is in a round"
            watcher.group.audience.leave(watcher)

    def restart(self) -> None:
        """Queue every watcher again at its first unsent revision, after the history was replaced."""
        rounds, self._rounds, self._turns = self._rounds, [], FairQueue()
        for each in rounds:
            for group in list(each.audience):
                for watcher in list(group.watchers()):
                    watcher.next_revision = max(watcher.next_revision, each.first_unsent(group))
                    each.audience.leave(watcher)
                    self.add(watcher)

    def stop(self) -> None:
        """Read no more history."""
        self._is_stopped = True

    def _schedule(self, soon: bool) -> None:
        if not self._scheduled:
            self._scheduled = True
            if soon:
                self._loop.call_soon(self._turn)
            else:
                self._loop.call_later(RETRY_SECONDS, self._turn)

    def _turn(self) -> None:
        if self._is_stopped:
            return
        self._scheduled = False
        self._admit()
        read = not self._rounds
        served: list[Round] = []
        while len(self._turns) and not read:
            served.append(self._turns.pop())
            read = not self._is_paused(served[-1]) and self._slice(served[-1])
        for each in served:
            if each in self._rounds:
                self._turns.add(each.connection, ROUND_BYTES, each)
        if self._rounds or self._queue:
            self._schedule(read)

    def _is_paused(self, each: Round) -> bool:
        return not each.has_turn and any(other.has_turn and other.call == each.call for other in self._rounds)

    # Admission

    def _admit(self) -> None:
        # Admit the oldest first, so that watchers at slightly later revisions can share its round.
        for watcher in sorted(islice(self._queue, ADMIT_PER_TURN), key=_next_revision):
            has_turn = self._queue.pop(watcher)
            if watcher.next_revision < self._history.kept_revision:
                self._compacted(watcher)
                continue
            chosen = self._choose(watcher, has_turn)
            if chosen is None:
                self._queue[watcher] = has_turn  # behind those that have not been looked at
                continue
            watcher.move(CATCHING_UP)
            chosen.audience.join(watcher, watcher.next_revision, self._sender.flushes)

    def _choose(self, watcher: Watcher, has_turn: bool) -> Round | None:
        """Pick a round shortly behind the watcher, else a new round, else the nearest one behind it."""
        connection, count = watcher.stream.connection, len(self._rounds)
        owned = sum(each.connection == connection for each in self._rounds)
        is_first = owned <= (ROUNDS if has_turn else 0) and count < ROUNDS + FIRST_ROUNDS
        # Sharing a round may at most double the history that the watcher waits for.
        behind = self._history.revision - watcher.next_revision
        near = 0 if has_turn else min(behind, CLOSE_REVISIONS if is_first else NEAR_REVISIONS)
        for each in self._rounds:
            if each.takes(watcher, near):
                return each
        if is_first or count < ROUNDS:
            fresh = Round(self._history, watcher.next_revision, connection, watcher.stream.call)
            fresh.has_turn = has_turn
            self._rounds.append(fresh)
            self._turns.add(connection, ROUND_BYTES, fresh)
            return fresh
        far = self._history.revision
        able = [each for each in self._rounds if each.takes(watcher, far)]
        if watcher.waits_since:  # its stream fills, which ends that stream's rounds long before they get here
            able = [each for each in able if each.call != watcher.stream.call]
        return max(able, key=lambda each: each.events.next_revision, default=None)

    # Reading

    def _slice(self, each: Round) -> bool:
        """Read and publish one slice. Return False if nothing could be read yet."""
        audience = each.audience
        if not audience.watchers:
            self._rounds.remove(each)
            return True
        current = self._history.revision
        changes = each.unheard or each.events.read(current, SLICE_CHANGES)
        beyond = self._history.beyond_one_slice(audience.wanted_with_previous(changes))
        end = len(changes) if beyond is None else changes.index(beyond)
        if not self._history.has_previous(audience.wanted_with_previous(changes[:end])):
            each.unheard = changes
            return False
        is_short = self._is_short(audience)
        if is_short:
            end = _publish_few(audience, changes[:end])
        else:
            audience.publish(changes[:end])
        changes, each.unheard = changes[:end], changes[end:]
        each.slices += 1
        position = each.next_revision
        if position > current:
            self._finish(each, current)
        elif (
            audience.pending_bytes >= (LIGHT_BYTES if is_short else ROUND_BYTES)
            or each.slices % SLICES_PER_FLUSH == 0
        ):
            self._sender.send(audience, self._stall, before=position)
            self._give_up_large(audience, position)
            if each.call in self._sender.full or each.slices >= _TURN_SLICES:
                each.has_turn = False
        return bool(changes) or position > current

    def _give_up_large(self, audience: Audience, revision: int) -> None:
        """Hand over the watchers that have no room for what all rounds hold of incomplete revisions."""
        clients = self._sender.clients
        large = [group for group in audience.dirty if group.batches[0].size > HELD_BYTES]
        if clients is None or not large:
            return
        held = sum([_held_bytes(group) for each in self._rounds for group in each.audience.dirty])
        for group in sorted(large, key=_held_bytes, reverse=True):
            size = _held_bytes(group)
            wanted = held + size * sum([clients.copies(each.stream.call) for each in group.watchers()])
            watchers = [each for each in group.watchers() if not clients.has_room(each.stream.call, wanted)]
            if watchers:
                events = LargeEvents(self._history, group.shape, group.batches[0].first_revision, revision)
                for watcher in watchers:
                    self._in_pieces(watcher, events)
                if not group.batches:
                    held -= size

    def _is_short(self, audience: Audience) -> bool:
        """Whether memory is short, judged by the round's first watcher."""
        clients = self._sender.clients
        call = next(iter(next(iter(audience)).watchers())).stream.call
        return clients is not None and not clients.has_plenty(call)

    def _finish(self, each: Round, current: int) -> None:
        """End a round that has reached the current revision: flush it and hand over its watchers."""
        self._sender.send(each.audience, self._stall, revision=current)
        self._rounds.remove(each)
        watchers = [watcher for group in each.audience for watcher in group.watchers()]
        for watcher in watchers:
            each.audience.leave(watcher)
            watcher.next_revision = current + 1
        self._arrived(watchers)


def _held_bytes(group: Group) -> int:
    return sum([batch.size + PART_BYTES * len(batch.parts) for batch in group.batches])


def _publish_few(audience: Audience, changes: list[Change]) -> int:
    """Publish whole revisions until `LIGHT_BYTES` are pending. Return the number of their changes."""
    for at, change in enumerate(changes):
        if at and audience.pending_bytes >= LIGHT_BYTES and change.revision != changes[at - 1].revision:
            return at
        audience.publish([change])
    return len(changes)
