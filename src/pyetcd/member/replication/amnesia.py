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
* A leader of an earlier term may have been replaced without knowing it. It can dismiss the claim only if this
  member had a leader when the claim came, and has not restarted since. Otherwise it is not even answered.
* Until then the member takes neither entries nor a snapshot. They would hide the gap from later heartbeats,
  and would bring back neither a vote nor what the member has promised in a later term.
* The claim is recorded in the data directory. If that leader dies, the others may be unable to elect one, and
  a restart must not give this member its vote back.
* A certain loss is recorded in the data directory before the member exits, and later starts are refused.
* `--force-new-cluster` ends the wait, the doubt and the refusal (see `forcing`).
"""

from __future__ import annotations

from typing import Final

from pyetcd import logs
from pyetcd.cluster.datadir import (
    DataDir,
    DataDirError,
    FalseFounding,
    Forgotten,
    OtherIncarnation,
    clear_note,
    clear_notes,
    forgotten_remedy,
    note,
    read_doubt,
)
from pyetcd.raft import Message, MessageType
from pyetcd.storage.files import Files

CERTAIN_SECONDS: Final = 1.0

_VOTES: Final = frozenset((MessageType.MsgVote, MessageType.MsgPreVote, MessageType.MsgTimeoutNow))
_FILL_THE_LOG: Final = frozenset((MessageType.MsgApp, MessageType.MsgSnap))

_log = logs.get("member")


class Amnesia:
    """Tracks a suspected loss. `has_only_begun` means that the log has no entry from any leader. A method
    that confirms a loss returns the error that the member must exit with."""

    def __init__(
        self, files: Files, place: DataDir, local_id: int, has_only_begun: bool, is_restored: bool = False
    ) -> None:
        self._is_restored = is_restored
        self._files = files
        self._place = place
        self._local_id = local_id
        # Nobody has said yet whether this member has served before.
        self.is_unknown = has_only_begun and files.exists(place.unanswered)
        self.is_in_doubt = self.is_unknown  # while set, check each message with `holds_back`
        self._accuser = 0
        self._term = 0  # in which the accuser leads
        self._least_term = 0  # of the heartbeats that count
        self._since = 0.0
        self._why = ""
        if doubt := read_doubt(files, place):
            self._doubt(*doubt, has_leader=False)

    def holds_back(self, message: Message) -> bool:
        """Return whether this message, incoming or outgoing, must be dropped during the doubt."""
        if self.is_unknown or message.type in _VOTES:
            return True
        is_outdated = message.type is MessageType.MsgHeartbeat and message.term < self._least_term
        return message.to == self._local_id and (is_outdated or message.type in _FILL_THE_LOG)

    def told(self, has_served: bool) -> DataDirError | None:
        """Handle another member's answer on whether this one has served before."""
        if has_served and self._is_restored:
            why = (
                f"this member was restored, but the cluster in which {self._local_id:x} has served still runs"
            )
            return OtherIncarnation(why, self._place)
        if has_served:
            return self._certain("the cluster says that it has run before, but its log is new")
        # Durably, or a power cut would bring the question back, and the answer would then be another.
        clear_notes(self._files, self._place)
        self.is_unknown = self.is_in_doubt = False
        return None

    def founded_beside(self, cluster_id: int) -> FalseFounding | None:
        """Handle the answer of another cluster that has data and the same token."""
        why = f"cluster {cluster_id:x} has data and the same --initial-cluster-token"
        return None if self._is_restored else FalseFounding(why, self._place)

    def accused(
        self, heartbeat: Message, last_index: int, now: float, has_leader: bool = True
    ) -> Forgotten | None:
        """Handle a heartbeat whose commit index is beyond the end of the log."""
        leader, term = heartbeat.from_, heartbeat.term
        if (leader, term) == (self._accuser, self._term):
            return self._certain(self._why) if now - self._since >= CERTAIN_SECONDS else None
        self._accuser, self._since = leader, now
        why = (
            f"the leader of term {term}, {leader:x}, says that this member has acknowledged entry "
            f"{heartbeat.commit}, but this member's log ends with entry {last_index}"
        )
        self._mark(self._place.doubted, f"{term} {why}")
        self._doubt(term, why, has_leader)
        return None

    def _doubt(self, term: int, why: str, has_leader: bool) -> None:
        self.is_in_doubt, self._term, self._why = True, term, why
        if not has_leader:
            self._least_term = term
        _log.error(
            "the log may have lost entries; not voting for now, and stopping if that is confirmed",
            {"error": why, "path": self._place.doubted},
        )

    def heard(self, message: Message) -> Forgotten | None:
        """Handle a message that raft accepted from its current leader during the doubt."""
        if message.type is not MessageType.MsgHeartbeat or self.is_unknown or not self.is_in_doubt:
            return None
        if message.term > self._term:
            return self._certain(self._why)
        try:
            clear_note(self._files, self._place, self._place.doubted)
        except OSError as error:  # the next heartbeat tries again
            _log.warn("failed to remove the mark of a dismissed doubt", {"error": error})
            return None
        fields = {"remote-peer-id": f"{self._accuser:x}", "leader": f"{message.from_:x}"}
        _log.warn("no log entries were lost: the report did not come from the leader; voting again", fields)
        self._accuser = 0
        self.is_in_doubt = False
        return None

    def _certain(self, why: str) -> Forgotten:
        text = (
            f"member {self._local_id:x} has lost what it had acknowledged: {why}. It must neither vote nor "
            "serve, since it could help to elect a leader that lacks committed writes"
        )
        self._mark(self._place.forgotten, text)
        return Forgotten(f"{text}. {forgotten_remedy(self._place, f'{self._local_id:x}')}")

    def _mark(self, path: str, text: str) -> None:
        """This blocks the loop, which has nothing to replicate during a doubt."""
        try:
            note(self._files, self._place, path, text)
        except OSError as error:  # the loss will be detected again
            _log.error("failed to mark the data directory as unusable; do not reuse it", {"error": error})
