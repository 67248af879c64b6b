"""Asserts Raft's own rules at every step, long before a broken one would lose a write.

A member is looked at whenever something leaves its raft: a message, a write to the log, an entry to apply or
a read index. `durable_log` says what is on its disk. Quorums are counted here, not by raft's code. The rules:

* A term never falls, and a member casts one vote in it, also across restarts.
* A vote, a request for votes or an acknowledgement leaves only once it is durable.
* A leader has the durable votes of a quorum, and all entries that were committed in earlier terms.
* A commit index never falls. A new one is durable on a quorum of voters, and its entry is of the leader's
  term. None of these voters ever replaces that entry, or starts without it.
* All members apply the same entry at an index, and only once it is committed. It must be durable there too
  if it changes the members, or if the member is still starting.
* A commit of the database covers only entries that are durable in the log, with their term.
* A heartbeat's commit index is at most what its receiver has acknowledged.
* A read index covers all that was committed before it was asked for. Its leader has committed in its term,
  and a quorum has answered a heartbeat since the question. The member that has asked counts too, unless it
  was in a later term.
* A read runs only after the answer to its own round or a later one, and once that index is applied.

Only faults are excused. A member whose disk was wiped or rolled back is not held to its past. A forced start,
a restore and a new founding begin a new history. The founders' first entries count as committed.

The checks draw no random number and read no member's clock, so they do not change a run.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, field
from functools import partial

from pyetcd._native import crc32c
from pyetcd.cluster.bootstrap import BOOTSTRAP_TERM
from pyetcd.member._stranding import PROBE
from pyetcd.member.member import Member
from pyetcd.raft import Entry, Message, MessageType, ReadState
from pyetcd.storage import schema
from pyetcd.storage.backend import CommitTimes
from tests.simulator.checks.durable_log import DurableLog
from tests.simulator.world.surroundings import current

Fail = Callable[[str], None]  # takes what the member does wrong

_HEARTBEAT = MessageType.MsgHeartbeat
_HEARTBEAT_ANSWER = MessageType.MsgHeartbeatResp
_APPEND_ANSWER = MessageType.MsgAppResp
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
    votes: dict[int, int] = field(default_factory=dict)  # the durable ones, by term
    counted: tuple[int, int] = (0, 0)  # index and term of the last commit for which its disk has counted
    answered: dict[int, int] = field(default_factory=dict)  # by term: the moment of its last heartbeat answer
    questions: dict[bytes, _Question] = field(default_factory=dict)  # by context


@dataclass(slots=True)
class _History:
    """One replicated log. It is committed up to `commit`."""

    commit: int
    moment: int = 0  # counts the questions for a read index
    members: dict[int, _Past] = field(default_factory=dict)
    entries: dict[int, tuple[int, int, int]] = field(default_factory=dict)  # term, type and checksum by index
    acknowledged: dict[int, int] = field(default_factory=dict)  # by member: the highest index, on any disk
    commits: dict[int, int] = field(default_factory=dict)  # by term: the last committed index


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

    def watch(self, member: Member, has_lost_data: bool, fail: Fail) -> None:
        """Check a member from now on. Call it in its process, before it starts."""
        opened, ids = member._opened, (member.cluster_id, member.id)
        node, storage = opened.node, opened.storage
        is_new = storage.last_index() == 0
        founds_alone = is_new and node.config.voters.ids() == [member.id]
        if member.config.force_new_cluster or founds_alone or member.cluster_id not in self._latest:
            self._joined[ids] = self._latest[member.cluster_id] = _History(node.committed_index)
        history = self._joined.setdefault(ids, self._latest[member.cluster_id])
        log = DurableLog(opened.wal._appender, current().files, storage, not member.config.unsafe_no_fsync)
        opened.wal._appender = log
        if is_new or has_lost_data or member.id not in history.members:
            history.members[member.id] = _Past(log)
        _Watcher(member, history, log, fail)


def _fingerprint(entry: Entry) -> tuple[int, int, int]:
    return entry.term, entry.type, crc32c(entry.data, 0)


def _listed(ids: frozenset[int] | list[int]) -> str:
    return " ".join(f"{id:x}" for id in sorted(ids)) or "none"


class _Watcher:
    """Checks one start of a member. It puts itself between the member's parts, which keep it alive."""

    def __init__(self, member: Member, history: _History, log: DurableLog, fail: Fail) -> None:
        consensus, reads = member.consensus, member.reads
        self._id = member.id
        self._node = consensus.node
        self._raft = consensus.node._raft
        self._history = history
        self._past = history.members[member.id]
        self._log = log
        self._fail = fail
        self._reads = reads
        self._answered_moment = 0  # of the latest question that has its read index
        self._term = self._commit = self._led_term = 0
        self._send, consensus._send = consensus._send, self._sending
        self._apply, consensus._apply = consensus._apply, self._applying
        self._on_read_state, consensus._on_read_state = consensus._on_read_state, self._told_read_index
        self._ask, reads._ask = reads._ask, self._asking
        self._ahead, self._backend, self._first_applied = member._ahead, member.backend, 0
        log.before_write, log.on_state, log.on_replaced = self._look, self._state_written, self._replaced
        self._check_start()

    # The disk

    def _check_start(self) -> None:
        past, log = self._past, self._log
        before, past.log = past.log, log
        if log.term < before.term:
            self._fail(f"starts in term {log.term}, though term {before.term} was durable")
        vote = past.votes.get(self._raft.term, 0)
        if vote and self._raft.vote != vote:
            self._fail(f"starts without its vote for {vote:x} in term {self._raft.term}")
        if not log.holds(*past.counted):
            self._fail(f"starts without entry {past.counted[0]}, which was committed with its help")
        self._state_written(log.term, log.vote)
        self._term = log.term

    def _state_written(self, term: int, vote: int) -> None:
        if term < self._log.term:
            self._fail(f"writes term {term} over term {self._log.term}")
        votes = self._past.votes
        if votes.get(term, vote) != vote:
            self._fail(f"changes its vote in term {term} from {votes[term]:x} to {vote:x}")
        if vote:
            votes[term] = vote

    def _replaced(self, index: int) -> None:
        if index <= self._past.counted[0]:
            self._fail(f"replaces entry {index}, which was committed with its help")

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
            self._commit = commit
            if commit > self._history.commit:
                self._check_commit(commit)

    def _lacks_quorum(self, ids: list[int]) -> str:
        """Describe how these members fall short of a majority of the voters, if they do."""
        joint = self._raft.tracker.config.voters
        for voters in (joint.incoming, joint.outgoing) if joint.outgoing else (joint.incoming,):
            if 2 * len(voters.intersection(ids)) <= len(voters):
                return f"only {_listed(ids)} of the voters {_listed(voters)}"
        return ""

    def _check_election(self, term: int) -> None:
        history, log = self._history, self._raft.log
        self._log.catch_up()
        voted = [id for id, past in history.members.items() if past.votes.get(term) == self._id]
        if lack := self._lacks_quorum(voted):
            self._fail(f"leads without durable votes in term {term}: {lack}")
        earlier = [(index, of) for of, index in history.commits.items() if of < term]
        index, of = max(earlier, default=(0, 0))
        if index >= log.first_index() and not log.matches(index, of):
            self._fail(f"leads without the committed entry {index} in term {term}")

    def _check_commit(self, commit: int) -> None:
        """This member is the first to take the index for committed."""
        history, log = self._history, self._raft.log
        term = log.term_or_zero(commit)
        if term != BOOTSTRAP_TERM:
            self._log.catch_up()
            holders = [id for id, past in history.members.items() if past.log.holds(commit, term)]
            if lack := self._lacks_quorum(holders):
                self._fail(f"commits what is not durable on a quorum, entry {commit}: {lack}")
            if term != self._led_term:
                self._fail(f"commits an entry of a term that it has not led last: {commit} of term {term}")
            for id in holders:
                history.members[id].counted = commit, term
        for entry in log.slice(max(history.commit + 1, log.first_index()), commit + 1):
            history.entries[entry.index] = _fingerprint(entry)
        history.commit = history.commits[term] = commit

    def _applying(self, entry: Entry) -> bool:
        self._look()
        self._log.catch_up()
        index, fingerprint = entry.index, _fingerprint(entry)
        if index > self._commit:
            self._fail(f"applies an entry before it is committed: {index}")
        if not self._log.holds(index, entry.term) and (entry.type or not self._ahead.is_allowed):
            self._fail(f"applies an entry before it is durable here: {index}")
        if not self._first_applied:  # only now, because the start has set this hook for the metrics
            self._on_commit, self._backend.on_commit = self._backend.on_commit, self._committed_database
            self._first_applied = index
        if (committed := self._history.entries.setdefault(index, fingerprint)) != fingerprint:
            self._fail(f"applies another entry than was committed at {index}: {fingerprint}, not {committed}")
        return self._apply(entry)

    def _committed_database(self, times: CommitTimes) -> None:
        """A restored database has the position of another log, until an entry is applied."""
        with closing(self._backend.pin()) as pin:
            index, term = schema.position(pin)
        self._log.catch_up()
        is_own = self._first_applied <= index and self._history.entries.get(index, (0,))[0] == term
        if is_own and (not self._log.holds(index, term) or self._log.term < term):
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

    def _check_heartbeat(self, message: Message) -> None:
        """Its receiver would take a commit index beyond its log for proof of lost entries."""
        if message.commit > self._history.acknowledged.get(message.to, message.commit):
            self._fail(f"sends {message.to:x} commit index {message.commit}, which that has not acknowledged")

    def _check_vote(self, term: int, candidate: int) -> None:
        self._log.catch_up()
        if self._past.votes.get(term) != candidate and self._log.term <= term:
            self._fail(f"casts a vote that is not durable, for {candidate:x} in term {term}")
        if self._past.votes.setdefault(term, candidate) != candidate:
            self._fail(f"votes twice in term {term}: for {self._past.votes[term]:x} and {candidate:x}")

    def _check_acknowledgement(self, index: int, term: int) -> None:
        """A later term's leader may have replaced the entry since, and a later snapshot hides its term."""
        log, raft = self._log, self._raft
        log.catch_up()
        of = raft.log.term_or_zero(index)
        is_held = log.holds(index, of) if of else index <= log.last_index
        if log.term < term or (raft.term == term and not is_held):
            durable = f"term {log.term} and entry {log.last_index}"
            self._fail(f"acknowledges what is not durable, entry {index} in term {term}; it has {durable}")

    # Reads

    def _note_question(self, context: bytes) -> _Question:
        history = self._history
        history.moment += 1
        voters = self._raft.tracker.config.voters.incoming
        question = _Question(history.moment, history.commit, voters, self._id, self._raft.term)
        self._past.questions[context] = question
        return question

    def _asking(self, context: bytes) -> None:
        self._look()
        question = self._note_question(context)
        round = self._reads._unconfirmed[-1]
        if round.contexts == [context]:  # not a repetition
            for read in round.reads:
                read.run = partial(self._reading, question, read.needs_entries, read.run)
        self._ask(context)

    def _reading(self, question: _Question, needs_entries: bool, run: Callable[[], object]) -> None:
        """Check a read that has waited for a round. `question` is that round's first."""
        if not self._reads.are_current:
            if self._answered_moment < question.moment:
                self._fail("runs a read without an answer to its round or a later one")
            if needs_entries and self._reads._applied() < question.commit:
                self._fail(f"runs a read before it has applied commit {question.commit}")
        run()

    def _told_read_index(self, state: ReadState) -> None:
        self._look()
        question = self._past.questions.get(state.context)
        if question is not None and state.index < question.commit:
            self._fail(f"gets a stale read index, {state.index}, asked for after commit {question.commit}")
        if question is not None and not state.context.startswith(PROBE):
            self._answered_moment = max(self._answered_moment, question.moment)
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
