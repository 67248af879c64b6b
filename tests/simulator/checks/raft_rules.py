"""Asserts Raft's own rules at every step, long before a broken one would lose a write.

A member is looked at whenever something leaves its raft: a message, a write to the log, an entry to apply or
a read index. `durable_log` says what is on its disk, and `voters` who counts. Quorums are counted here, not
by raft's code. The rules:

* A start reads exactly what its files hold (`log_model`), which is a log that the member has had since its
  last sync. Terms never fall along a log.
* A term never falls, and a member casts one vote in it, also across restarts.
* A vote, a request for votes or an acknowledgement leaves only once it is durable. What is acknowledged is
  the entry that the term's leader has sent.
* A leader has the durable votes of a quorum, and all entries that were committed in earlier terms.
* An append has the entries of its sender's log, never replaced ones, and names the term that precedes them.
* A new leader would look for each entry on its disk only where that entry was written, not a replaced one.
* A commit index never falls. A new one is durable on a quorum of voters, and its entry is of the leader's
  term. None of these voters ever replaces that entry, or starts without it.
* All members apply the same entry at an index, and only once it is committed. It must be durable there too
  if it changes the members, or if the member is still starting.
* A change of members gives the voters that its entry names, or is refused.
* A commit of the database covers only entries that are durable in the log, with their term.
* A heartbeat's commit index is at most what its receiver has acknowledged.
* A read index covers all that was committed before it was asked for. Its leader has committed in its term,
  and a quorum has answered a heartbeat since the question. The member that has asked counts too, unless it
  was in a later term.
* A read runs only after the answer to its own round or a later one, and once that index is applied. Only a
  renewal need not wait for the second.

Only faults are excused. A member whose disk was wiped or rolled back is not held to its past. A forced start,
a restore and a new founding begin a new history. The founders' first entries count as committed.

The checks draw no random number and read no member's clock, so they do not change a run.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, field
from functools import partial

from pyetcd.member.health.stranding import PROBE
from pyetcd.member.leasing.renewals import _Waiting
from pyetcd.member.member import Member
from pyetcd.raft import Entry, Message, MessageType, ReadState
from pyetcd.store.storage.backend import CommitTimes
from tests.simulator.checks.durable_log import DurableLog
from tests.simulator.checks.log_model import (
    FOUNDING_TERM,
    Fingerprint,
    Log,
    fingerprint,
    misreading,
    position,
)
from tests.simulator.checks.voters import Voters, removed_by
from tests.simulator.checks.witness import request_in
from tests.simulator.rare_states import State, enter
from tests.simulator.world.surroundings import current

Fail = Callable[[str], None]  # takes what the member does wrong

_HEARTBEAT = MessageType.MsgHeartbeat
_HEARTBEAT_ANSWER = MessageType.MsgHeartbeatResp
_APPEND = MessageType.MsgApp
_APPEND_ANSWER = MessageType.MsgAppResp
_SNAPSHOT = MessageType.MsgSnap
_READ_REQUEST = MessageType.MsgReadIndex
_READ_ANSWER = MessageType.MsgReadIndexResp
_VOTE_REQUEST = MessageType.MsgVote
_VOTE = MessageType.MsgVoteResp


@dataclass(frozen=True, slots=True)
class _Question:
    """How things stood when a read index was asked for."""

    moment: int
    commit: int
    voters: frozenset[int]
    asker: int
    term: int


@dataclass(slots=True)
class _Past:
    """What one member ID has done, in all its starts."""

    log: DurableLog
    applied: int = 0  # in its latest start
    votes: dict[int, int] = field(default_factory=dict)  # the durable ones, by term
    counted: tuple[int, int] = (0, 0)  # index and term of the last commit for which its disk has counted
    answered: dict[int, int] = field(default_factory=dict)  # by term: the moment of its last heartbeat answer
    questions: dict[bytes, _Question] = field(default_factory=dict)  # by context


@dataclass(slots=True)
class _History:
    """One replicated log. It is committed up to `commit`."""

    commit: int
    voters: Voters
    is_forced: bool
    moment: int = 0  # counts the questions for a read index
    members: dict[int, _Past] = field(default_factory=dict)
    entries: dict[int, Fingerprint] = field(default_factory=dict)  # by index
    acknowledged: dict[int, int] = field(default_factory=dict)  # by member: the highest index, on any disk
    commits: dict[int, int] = field(default_factory=dict)  # by term: the last committed index
    sent: dict[tuple[int, int], int] = field(default_factory=dict)  # by leader's term and index: entry's term


class RaftRules:
    """The rules for the members of one `Cluster`."""

    def __init__(self) -> None:
        self.has_one_history = True  # else two clusters have one ID, and further starts are not watched
        self._latest: dict[int, _History] = {}  # by cluster ID
        self._joined: dict[tuple[int, int], _History] = {}  # by cluster ID and member ID

    def begin_anew(self) -> None:
        """Forget the past. Call it before members start from a snapshot or found a cluster again."""
        self._latest.clear()
        self._joined.clear()

    def watch(self, member: Member, has_lost_data: bool, fail: Fail) -> Watcher:
        """Check a member from now on. Call it in its process, before it starts."""
        opened, ids = member._opened, (member.cluster_id, member.id)
        node, storage = opened.node, opened.storage
        is_new = storage.last_index() == 0
        founds_alone = is_new and node.config.voters.ids() == [member.id]
        is_forced = member.config.force_new_cluster
        if is_forced or founds_alone or member.cluster_id not in self._latest:
            since = node.committed_index if is_new or is_forced else node.applied_index
            voters = Voters(since, frozenset([member.id] if is_forced else node.config.voters.ids()))
            begun = _History(node.committed_index, voters, is_forced)
            self._joined[ids] = self._latest[member.cluster_id] = begun
        history = self._joined.setdefault(ids, self._latest[member.cluster_id])
        found = Log.read(member.config.effective_wal_dir)
        if wrong := misreading(member, found):
            fail(wrong)
        _enter_found(found, history.is_forced)
        log = DurableLog(opened.wal._appender, current().files, found, not member.config.unsafe_no_fsync)
        opened.wal._appender = log
        if is_new or has_lost_data or member.id not in history.members:
            history.members[member.id] = _Past(log)
        return Watcher(member, history, log, fail)


def _enter_found(log: Log, is_forced: bool) -> None:
    if log.covered == log.last_index < log.highest_dropped:
        enter(State.TAIL_BEYOND_SNAPSHOT)
    elif log.covered == log.last_index < log.highest:
        enter(State.MARKER_AFTER_FORCING if is_forced else State.MARKER_IN_REPLACED_TAIL)
    enter(State.MARKER_UNCOMMITTED, log.marker[0] > log.commit)


def _listed(ids: frozenset[int] | list[int]) -> str:
    return " ".join(f"{id:x}" for id in sorted(ids)) or "none"


class Watcher:
    """Checks one start of a member. It puts itself between the member's parts, which keep it alive."""

    def __init__(self, member: Member, history: _History, log: DurableLog, fail: Fail) -> None:
        consensus, reads = member.consensus, member.reads
        self._id = member.id
        self._consensus = consensus
        self._node = consensus.node
        self._raft = consensus.node._raft
        self._history = history
        self._past = history.members[member.id]
        self._log = log
        self._synced = log.synced
        self._fail = fail
        self._reads = reads
        self._asked_moment = self._answered_moment = 0  # of the latest question; of the latest with an answer
        self._applied = consensus.applied_index
        self._commit_at_start = history.commit
        self._may_run_ahead = member.config.feature("ApplyAheadOfDisk")
        self._is_published = False  # in this start
        self._leaving: frozenset[int] = frozenset()  # by the entry that is being applied
        self._last_index_at_start = log.synced.last_index
        self._replaced: set[int] = set()  # the indexes at which this start has overwritten an entry
        self._may_use_disk = not member.config.given_snapshot_catchup_entries
        self._term = self._commit = self._led_term = 0
        self._send, consensus._send = consensus._send, self._sending
        self._apply, consensus._apply = consensus._apply, self._applying
        self._on_read_state, consensus._on_read_state = consensus._on_read_state, self._told_read_index
        self._ask, reads._ask = reads._ask, self._asking
        self._places = member._opened.wal.places
        self._backend, self._first_applied = member.backend, 0
        log.before_write, log.on_state, log.on_entry = self._look, self._state_written, self._entry_written
        self._check_start()

    # The disk

    def _check_start(self) -> None:
        past, log = self._past, self._synced
        before, past.log = past.log, self._log
        if log.term < before.synced.term:
            self._fail(f"starts in term {log.term}, though term {before.synced.term} was durable")
        vote = past.votes.get(self._raft.term, 0)
        if vote and self._raft.vote != vote:
            self._fail(f"starts without its vote for {vote:x} in term {self._raft.term}")
        if not log.holds(*past.counted):
            self._fail(f"starts without entry {past.counted[0]}, which was committed with its help")
        if not before.may_have_left(log):
            self._fail(f"starts with a log that it has not had since its last sync, up to {log.last_index}")
        enter(State.APPLIED_AND_LOST, past.applied > log.last_index)
        enter(State.APPLIED_AGAIN, past.applied > self._applied)
        self._state_written(log.term, log.vote)
        self._term, past.applied = log.term, self._applied

    def _state_written(self, term: int, vote: int) -> None:
        if term < self._synced.term:
            self._fail(f"writes term {term} over term {self._synced.term}")
        votes = self._past.votes
        if votes.get(term, vote) != vote:
            self._fail(f"changes its vote in term {term} from {votes[term]:x} to {vote:x}")
        if vote:
            votes[term] = vote

    def _entry_written(self, index: int, term: int) -> None:
        if index <= min(self._past.counted[0], self._synced.last_index):
            self._fail(f"replaces entry {index}, which was committed with its help")
        if (earlier := self._synced.at(index - 1)) is not None and term < earlier.term:
            self._fail(f"writes entry {index} of term {term} behind one of term {earlier.term}")
        self._replaced.update(range(index, self._synced.last_index + 1))

    # Terms, leaders and commits

    def _look(self) -> None:
        """Check what raft has decided since the last look. Its voters change only just after a look."""
        raft = self._raft
        term, commit = raft.term, raft.log.committed
        if term != self._term:
            if term < self._term:
                self._fail(f"falls back from term {self._term} to {term}")
            self._term = term
        if term != self._led_term and self._node.is_leader:
            self._led_term = term
            self._check_election(term)
        if commit != self._commit:
            if commit < self._commit:
                self._fail(f"takes its commit index back from {self._commit} to {commit}")
            if self._node.restoring_index:
                waiting = self._synced.changes_after(self._applied)
                enter(State.CHANGE_OVERTAKEN, waiting and waiting[0] <= self._commit)
            self._commit = commit
            if commit > self._history.commit:
                self._check_commit(commit)

    @property
    def _reached(self) -> int:
        """The index of the last entry that it has applied, or of a later snapshot."""
        return max(self._applied, self._consensus.begun_anew_at)

    def voters(self, index: int = 0) -> frozenset[int]:
        """Return the voters as of what it has applied, or as of a later `index`."""
        return self._history.voters.at(max(self._reached, index))

    def commit_of_its_reign(self) -> int:
        """Return the last index that was committed in the last term that it has led, or before."""
        self._look()
        return max((index for of, index in self._history.commits.items() if of <= self._led_term), default=0)

    def _lacks_quorum(self, ids: list[int], index: int = 0) -> str:
        """Describe how these members fall short of a majority of `voters(index)`, if they do."""
        voters = self.voters(index)
        is_lacking = 2 * len(voters.intersection(ids)) <= len(voters)
        return f"only {_listed(ids)} of the voters {_listed(voters)}" if is_lacking else ""

    def _check_election(self, term: int) -> None:
        """Of the changes of members in its log, all but the last are committed. So they count."""
        history, log = self._history, self._synced
        self._log.catch_up()
        voted = [id for id, past in history.members.items() if past.votes.get(term) == self._id]
        if lack := self._lacks_quorum(voted, max(log.changes_after(self._reached)[:-1], default=0)):
            self._fail(f"leads without durable votes in term {term}: {lack}")
        earlier = [(index, of) for of, index in history.commits.items() if of < term]
        index, of = max(earlier, default=(0, 0))
        if not log.holds(index, of):
            self._fail(f"leads without the committed entry {index} in term {term}")
        for piece in self._places._pieces:
            for index in (piece.index, piece.last_index) if piece.term < term else ():
                if index >= log.first and ((held := log.at(index)) is None or held.term != piece.term):
                    self._fail(f"would send a replaced entry from its disk: {index} of term {piece.term}")

    def _check_commit(self, commit: int) -> None:
        """This member is the first to take the index for committed."""
        history, log = self._history, self._raft.log
        term = log.term_or_zero(commit)
        if term != FOUNDING_TERM:
            self._log.catch_up()
            holders = [id for id, past in history.members.items() if past.log.synced.holds(commit, term)]
            if lack := self._lacks_quorum(holders):
                self._fail(f"commits what is not durable on a quorum, entry {commit}: {lack}")
            if term != self._led_term:
                self._fail(f"commits an entry of a term that it has not led last: {commit} of term {term}")
            for id in holders:
                history.members[id].counted = commit, term
        for entry in log.slice(max(history.commit + 1, log.first_index()), commit + 1):
            history.entries[entry.index] = fingerprint(entry)
        history.commit = history.commits[term] = commit

    def _applying(self, entry: Entry) -> bool:
        self._look()
        self._log.catch_up()
        index, applied = entry.index, fingerprint(entry)
        if index > self._commit:
            self._fail(f"applies an entry before it is committed: {index}")
        if not self._synced.holds(index, entry.term):
            enter(State.APPLIED_AHEAD)
            if entry.type or not (self._may_run_ahead and self._is_published):
                self._fail(f"applies an entry before it is durable here: {index}")
        if not self._is_published and index > self._commit_at_start:
            self._is_published = request_in(entry).cluster_member_attr_set.member_ID == self._id
        if not self._first_applied:  # only now, because the start has set this hook for the metrics
            self._on_commit, self._backend.on_commit = self._backend.on_commit, self._committed_database
            self._first_applied = index
        if (committed := self._history.entries.setdefault(index, applied)) != applied:
            self._fail(f"applies another entry than was committed at {index}: {applied}, not {committed}")
        self._leaving = removed_by(entry)  # its effect lets the waiting reads run
        is_done = self._apply(entry)
        self._leaving = frozenset()
        self._applied = self._past.applied = index
        if entry.type and not self._history.voters.admit(entry, counted := self._node.config.voters.incoming):
            self._fail(f"counts other voters than its log names, {_listed(counted)} after entry {index}")
        return is_done

    def _committed_database(self, times: CommitTimes) -> None:
        """A restored database has the position of another log, until an entry is applied."""
        with closing(self._backend.pin()) as pin:
            index, term = position(pin)
        self._log.catch_up()
        is_own = self._first_applied <= index and self._history.entries.get(index, (0,))[0] == term
        if is_own and (not self._synced.holds(index, term) or self._synced.term < term):
            self._fail(f"commits its database beyond its durable log: entry {index} of term {term}")
        self._on_commit(times)

    # Messages

    def _sending(self, messages: list[Message]) -> None:
        self._look()
        for message in messages:
            type = message.type
            if type is _HEARTBEAT_ANSWER:
                self._past.answered[message.term] = self._history.moment
            elif type is _HEARTBEAT:
                self._check_heartbeat(message)
                is_alone = self._applied < self._commit and len(self.voters()) == 1
                enter(State.SOLE_VOTER_LAGS, is_alone and len(self.voters(self._commit)) > 1)
            elif type is _SNAPSHOT:
                has_had_entries = message.to in self._history.acknowledged
                enter(State.SNAPSHOT_FOR_RETURNING, self._may_use_disk and has_had_entries)
            elif type is _APPEND:
                self._check_append(message)
                self._history.sent[message.term, message.index] = message.log_term
                self._history.sent |= {(message.term, each.index): each.term for each in message.entries}
            elif type is _APPEND_ANSWER and not message.reject:
                self._check_acknowledgement(message.index, message.term)
                acknowledged = self._history.acknowledged
                acknowledged[self._id] = max(acknowledged.get(self._id, 0), message.index)
            elif type is _READ_ANSWER and (asker := self._history.members.get(message.to)):
                question = asker.questions.get(message.entries[0].data)
                self._check_read_answer(question, message.index, message.term)
            elif type is _READ_REQUEST and message.from_ == self._id:
                if message.entries[0].data not in self._past.questions:  # a probe, which no read waits for
                    self._note_question(message.entries[0].data)
            elif type is _VOTE_REQUEST:
                self._check_vote(message.term, self._id)
            elif type is _VOTE and not message.reject:
                self._check_vote(message.term, message.to)
        self._send(messages)
        if any(each.type is _READ_REQUEST and each.term for each in messages):  # the sending has bound it
            enter(State.PAIR_IS_NO_QUORUM if len(self.voters()) > 3 else State.PAIR_IS_QUORUM)

    def _check_append(self, message: Message) -> None:
        """The entries of earlier terms were durable before the election. Its own may not be yet."""
        self._log.catch_up()
        log, first_cached = self._synced, self._raft.log.first_index()
        for entry in message.entries:
            index, held = entry.index, log.at(entry.index)
            is_new = entry.term == message.term and (held is None or held.term < entry.term)
            if held != fingerprint(entry) and (index < first_cached or not is_new):
                self._fail(f"sends an entry that is not in its log: {index} of term {entry.term}")
            if index < first_cached:
                enter(State.SENT_FROM_DISK)
                enter(State.REPLACEMENT_SENT_FROM_DISK, index in self._replaced)
                is_older = index <= self._last_index_at_start and index not in self._replaced
                enter(State.EARLIER_START_SENT_FROM_DISK, is_older)
        before = log.at(message.index)
        if before is not None and message.term != message.log_term != before.term:
            self._fail(f"names term {message.log_term} for entry {message.index}, of term {before.term}")

    def _check_heartbeat(self, message: Message) -> None:
        """Its receiver would take a commit index beyond its log for proof of lost entries."""
        if message.commit > self._history.acknowledged.get(message.to, message.commit):
            self._fail(f"sends {message.to:x} commit index {message.commit}, which that has not acknowledged")

    def _check_vote(self, term: int, candidate: int) -> None:
        self._log.catch_up()
        if self._past.votes.get(term) != candidate and self._synced.term <= term:
            self._fail(f"casts a vote that is not durable, for {candidate:x} in term {term}")
        if self._past.votes.setdefault(term, candidate) != candidate:
            self._fail(f"votes twice in term {term}: for {self._past.votes[term]:x} and {candidate:x}")

    def _check_acknowledgement(self, index: int, term: int) -> None:
        """A later term's leader may have replaced the entry since. One that was not sent is committed."""
        log, history = self._synced, self._history
        self._log.catch_up()
        of = history.sent.get((term, index)) or history.entries.get(index, (0,))[0]
        is_held = log.holds(index, of) if of else index <= log.last_index
        if log.term < term or (self._raft.term == term and not is_held):
            durable = f"term {log.term} and entry {log.last_index}"
            self._fail(f"acknowledges what is not durable, entry {index} in term {term}; it has {durable}")

    # Reads

    def _note_question(self, context: bytes) -> _Question:
        history = self._history
        history.moment += 1
        question = _Question(history.moment, history.commit, self.voters(), self._id, self._raft.term)
        self._past.questions[context] = question
        return question

    def _asking(self, context: bytes) -> None:
        self._look()
        question = self._note_question(context)
        self._asked_moment = question.moment
        if self._node.is_leader:
            enter(State.REPLACED_LEADER_ASKED, self._term < max(self._history.commits, default=0))
        round = self._reads._unconfirmed[-1]
        if round.contexts == [context]:  # not a repetition
            for read in round.reads:
                is_renewal = isinstance(getattr(read.fail, "__self__", None), _Waiting)
                read.run = partial(self._reading, question, not is_renewal, read.run)
        self._ask(context)

    def _reading(self, question: _Question, needs_entries: bool, run: Callable[[], object]) -> None:
        """Check a read that has waited for a round. `question` is that round's first."""
        if not (self._reads.are_current and self.voters() - self._leaving == {self._id}):
            if self._answered_moment < question.moment:
                self._fail("runs a read without an answer to its round or a later one")
            if needs_entries and min(self._reads._applied(), self._reached) < question.commit:
                self._fail(f"runs a read before it has applied commit {question.commit}")
        run()

    def _told_read_index(self, state: ReadState) -> None:
        self._look()
        question = self._past.questions.get(state.context)
        if question is not None and state.index < question.commit:
            self._fail(f"gets a stale read index, {state.index}, asked for after commit {question.commit}")
        if question is not None and not state.context.startswith(PROBE):
            self._answered_moment = max(self._answered_moment, question.moment)
            enter(State.ROUNDS_OVERLAP, self._answered_moment < self._asked_moment)
        if self._node.is_leader:
            self._check_read_answer(question, state.index, self._raft.term)
        self._on_read_state(state)

    def _check_read_answer(self, question: _Question | None, index: int, term: int) -> None:
        """The question is unknown if its member has lost its disk since."""
        history = self._history
        if history.entries.get(index, (0,))[0] != term:
            self._fail(f"gives a read index before its first commit in term {term}: {index}")
        if question is None or question.voters == {self._id}:
            return
        members = history.members.items()
        heard = [id for id, past in members if past.answered.get(term, 0) >= question.moment]
        if question.term <= term:
            heard.append(question.asker)
        if lack := self._lacks_quorum([self._id, *heard]):
            self._fail(f"gives a read index that no quorum has confirmed in term {term}: {lack}")
