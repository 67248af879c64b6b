"""Detects that this member has lost entries it once acknowledged, and keeps it from voting.

Committed entries are safe because any two quorums share a member that remembers them. A member that has
forgotten (its disk was replaced, or its machine restored from an older image) could vote for a candidate that
lacks a committed entry. It must stay out until it is removed and added again, as a new member that has
acknowledged nothing. Rules that hold here:

* A member that starts with an empty directory asks the others whether it has served before. `joining` asks
  before anything is written. If nobody answered, that is recorded in the data directory, and the member keeps
  asking. It neither sends nor accepts raft messages until it has an answer, and warns meanwhile. It must
  dial for the answer, because nothing that a Go member sends by itself tells. A peer that has removed it
  cannot tell. That peer refuses its streams, and the member then exits as a removed one.
* A restored member asks the same. If its ID has served, the former cluster still runs. The member then exits
  and records nothing, so that it starts once the other members have been restored too.
* A heartbeat's commit index never exceeds what this member has acknowledged to that leader, so an index
  beyond the log indicates a loss. One message is not proof, but from the first one on the member neither
  votes nor campaigns. The loss is certain once the same leader has repeated the claim for `CERTAIN_SECONDS`,
  or any member leads in a later term. If a leader of the same term sends a heartbeat that fits the log, the
  claim did not come from a real leader and is dismissed.
* A member syncs a term before it acknowledges anything in it. So a commit index from a later term than the
  stored one also indicates a loss, until this start has acknowledged entries. The log may be long enough
  then, but end with other entries, which that heartbeat would commit.
* A leader of an earlier term may have been replaced without knowing it. It can dismiss the claim only if this
  member had a leader when the claim came, and has not restarted since. Otherwise it is not even answered.
* Until then the member takes neither entries nor a snapshot. They would hide the gap from later heartbeats,
  and would bring back neither a vote nor what the member has promised in a later term.
* The claim is recorded in the data directory. If that leader dies, the others may be unable to elect one, and
  a restart must not give this member its vote back.
* `--force-new-cluster` ends the wait, the doubt and the refusal (see `forcing`).
* The markers are written on the loop, which has nothing to replicate meanwhile.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from pyetcd.base import logs
from pyetcd.raft import Message, MessageType
from pyetcd.store.cluster import side_files
from pyetcd.store.cluster.datadir import DataDir, DataDirError, FalseFounding, Forgotten, OtherIncarnation
from pyetcd.store.cluster.standing.table import TABLE, Standing, remedy
from pyetcd.store.storage.files import Files

CERTAIN_SECONDS: Final = 1.0

_VOTES: Final = frozenset((MessageType.MsgVote, MessageType.MsgPreVote, MessageType.MsgTimeoutNow))
_FILL_THE_LOG: Final = frozenset((MessageType.MsgApp, MessageType.MsgSnap))
_NOT_MARKED: Final = "failed to mark the data directory as unusable; do not reuse it"

_log = logs.get("member")


class Amnesia:
    """Tracks a suspected loss of log entries. The member is *in doubt* until that is confirmed or dismissed.

    `has_only_begun` means that the log has no entry from any leader. A method that confirms a loss returns
    the error that the member must exit with. `stored_term` and `stored_index` are what the start has read.
    """

    def __init__(
        self,
        files: Files,
        data_dir: DataDir,
        local_id: int,
        has_only_begun: bool,
        is_restored: bool,
        stored_term: int,
        stored_index: int,
    ) -> None:
        self.is_untried = stored_term > 0  # while set, call `note_sent` and `counts_on_lost_term`
        self._stored_term = stored_term
        self._stored_index = stored_index
        self._is_restored = is_restored
        self._files = files
        self._data_dir = data_dir
        self._local_id = local_id
        self.is_unknown = False  # nobody has said yet whether this member has served before
        self.is_in_doubt = False  # while set, check each message with `holds_back`
        is_unanswered = has_only_begun and side_files.is_unanswered(files, data_dir)
        self._become(Standing.UNCONFIRMED if is_unanswered else Standing.SOUND)
        # The latest claim that this member has acknowledged more than its log holds.
        self._claim = ""
        self._claiming_leader = 0
        self._claim_term = 0
        self._claimed_at = 0.0
        self._heartbeat_term_min = 0  # heartbeats of earlier terms are dropped
        recorded = side_files.read_doubt(files, data_dir)
        if recorded is not None:
            term, reason = recorded
            self._suspect_loss(term, reason, has_leader=False)

    def _become(self, standing: Standing) -> None:
        self.is_unknown = standing is Standing.UNCONFIRMED
        self.is_in_doubt = not TABLE[standing].votes

    def holds_back(self, message: Message) -> bool:
        """Return whether this message, incoming or outgoing, must be dropped during the doubt."""
        if self.is_unknown or message.type in _VOTES:
            return True
        is_outdated = message.type is MessageType.MsgHeartbeat and message.term < self._heartbeat_term_min
        return message.to == self._local_id and (is_outdated or message.type in _FILL_THE_LOG)

    def note_sent(self, messages: Sequence[Message]) -> None:
        """Trust the log once a leader's entries have fitted it, or this member leads."""
        for message in messages:
            is_fitting = message.type is MessageType.MsgAppResp and message.index > 0 and not message.reject
            if is_fitting or message.type is MessageType.MsgHeartbeat:
                self.is_untried = False

    def counts_on_lost_term(self, message: Message) -> bool:
        """Return whether this is a heartbeat that would commit stored entries, by an acknowledgement in a
        term that was not stored."""
        is_later = message.type is MessageType.MsgHeartbeat and message.term > self._stored_term
        return is_later and 0 < message.commit <= self._stored_index

    def on_peer_answer(self, has_served: bool) -> DataDirError | None:
        """Handle another member's answer on whether this one has served before."""
        if has_served and self._is_restored:
            reason = (
                f"this member was restored, but the cluster in which {self._local_id:x} has served still runs"
            )
            return OtherIncarnation(reason, self._data_dir)
        if has_served:
            return self._confirm_loss(Standing.WIPED, side_files.NEW_LOG)
        # Durably, or a power cut would bring the question back, and the answer would then be another.
        side_files.clear_notes(self._files, self._data_dir)
        self._become(Standing.SOUND)
        return None

    def founded_beside(self, cluster_id: int) -> FalseFounding | None:
        """Handle the answer of another cluster that has data and the same token."""
        if self._is_restored:
            return None
        reason = f"cluster {cluster_id:x} has data and the same --initial-cluster-token"
        return FalseFounding(reason, self._data_dir)

    def on_commit_beyond_log(
        self, heartbeat: Message, last_index: int, now: float, has_leader: bool
    ) -> Forgotten | None:
        """Handle a heartbeat whose commit index is beyond the log."""
        return self._on_claim(heartbeat, f"entry {last_index}", now, has_leader)

    def on_lost_term(self, heartbeat: Message, now: float, has_leader: bool) -> Forgotten | None:
        """Handle a heartbeat that `counts_on_lost_term`."""
        return self._on_claim(heartbeat, f"term {self._stored_term}", now, has_leader)

    def _on_claim(
        self, heartbeat: Message, end_of_log: str, now: float, has_leader: bool
    ) -> Forgotten | None:
        leader = heartbeat.from_
        term = heartbeat.term
        is_repeated = leader == self._claiming_leader and term == self._claim_term
        if is_repeated:
            if now - self._claimed_at >= CERTAIN_SECONDS:
                return self._confirm_loss(Standing.BARRED, self._claim)
            return None
        self._claiming_leader = leader
        self._claimed_at = now
        reason = (
            f"the leader of term {term}, {leader:x}, says that this member has acknowledged entry "
            f"{heartbeat.commit}, but this member's log ends with {end_of_log}"
        )
        try:
            side_files.mark_doubted(self._files, self._data_dir, term, reason)
        except OSError as error:  # the loss will be detected again
            _log.error(_NOT_MARKED, {"error": error})
        self._suspect_loss(term, reason, has_leader)
        return None

    def _suspect_loss(self, term: int, reason: str, has_leader: bool) -> None:
        """Stop voting, because the leader of `term` claims that entries are missing."""
        if not self.is_unknown:  # that state holds back even more
            self._become(Standing.SUSPECT)
        self._claim_term = term
        self._claim = reason
        if not has_leader:
            self._heartbeat_term_min = term
        _log.error(
            "the log may have lost entries; not voting for now, and stopping if that is confirmed",
            {"error": reason, "path": self._data_dir.doubted},
        )

    def on_leader_message(self, message: Message) -> Forgotten | None:
        """Confirm or dismiss the suspected loss by a message that raft has accepted from its leader."""
        if message.type is not MessageType.MsgHeartbeat or self.is_unknown or not self.is_in_doubt:
            return None
        if message.term > self._claim_term:
            return self._confirm_loss(Standing.BARRED, self._claim)
        try:
            side_files.clear_doubted(self._files, self._data_dir)
        except OSError as error:  # the next heartbeat tries again
            _log.warn("failed to remove the mark of a dismissed doubt", {"error": error})
            return None
        fields = {"remote-peer-id": f"{self._claiming_leader:x}", "leader": f"{message.from_:x}"}
        _log.warn("no log entries were lost: the report did not come from the leader; voting again", fields)
        self._claiming_leader = 0
        self._become(Standing.SOUND)
        return None

    def _confirm_loss(self, standing: Standing, reason: str) -> Forgotten:
        """Mark the data directory as unusable, and return the error to exit with."""
        text = (
            f"member {self._local_id:x} has lost what it had acknowledged: {reason}. It must neither vote "
            "nor serve, since it could help to elect a leader that lacks committed writes"
        )
        try:
            side_files.bar(self._files, self._data_dir, text, overwrite=True)
        except OSError as error:  # the loss will be detected again
            _log.error(_NOT_MARKED, {"error": error})
        advice = remedy(standing, self._data_dir.path, f"{self._local_id:x}")
        return Forgotten(f"{text}. {advice}")
