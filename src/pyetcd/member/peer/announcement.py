"""What a member's running process tells its peers about itself, beyond etcd's protocol.

It travels in the headers of each stream's request and response. So it is never stored, and a member that
restarts with another program or other flags replaces it. Go etcd ignores these headers, and announces
`NOTHING`.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from pyetcd.member.peer.headers import Headers, header

BOUND_PROPOSALS: Final = "x-pyetcd-bound-proposals"
BOUND_READS: Final = "x-pyetcd-bound-reads"
EARLY_ELECTION: Final = "x-pyetcd-early-election"
ELECTION_TIMEOUT: Final = "x-pyetcd-election-timeout"
LEADER_PRIORITY: Final = "x-pyetcd-leader-priority"
PACED: Final = "x-pyetcd-paced"
RECEIPTS: Final = "x-pyetcd-receipts"
DIGITS_MAX: Final = 18


class Announcement(NamedTuple):
    """A field that is not announced has its default."""

    takes_bound_proposals: bool = False  # a MsgProp with a term enters its log in that term or never
    early_election_timeout_ms: int = 0  # its election timeout, if it takes part in early elections
    leader_priority: int = 0
    takes_receipts: bool = False  # see `raft/progress.py`
    takes_bound_reads: bool = False  # a MsgReadIndex may have its sender's term
    election_timeout_ms: int = 0  # before 0.8.0, known only if it takes part in early elections
    is_paced: bool = False  # it applies entries no faster than it compacts

    def headers(self) -> Headers:
        numbers = {
            BOUND_PROPOSALS: int(self.takes_bound_proposals),
            EARLY_ELECTION: self.early_election_timeout_ms,
            ELECTION_TIMEOUT: self.election_timeout_ms,
            LEADER_PRIORITY: self.leader_priority,
            RECEIPTS: int(self.takes_receipts),
            BOUND_READS: int(self.takes_bound_reads),
            PACED: int(self.is_paced),
        }
        return [(name, str(number)) for name, number in numbers.items() if number]


NOTHING: Final = Announcement()


def parse_announcement(headers: Headers) -> Announcement:
    """Read an announcement. A malformed header counts as absent."""
    return Announcement(
        takes_bound_proposals=_number(headers, BOUND_PROPOSALS) == 1,
        early_election_timeout_ms=_number(headers, EARLY_ELECTION),
        leader_priority=_number(headers, LEADER_PRIORITY),
        takes_receipts=_number(headers, RECEIPTS) == 1,
        takes_bound_reads=_number(headers, BOUND_READS) == 1,
        election_timeout_ms=_number(headers, ELECTION_TIMEOUT) or _number(headers, EARLY_ELECTION),
        is_paced=_number(headers, PACED) == 1,
    )


def _number(headers: Headers, name: str) -> int:
    text = header(headers, name)
    return int(text) if text.isdecimal() and len(text) <= DIGITS_MAX else 0
