"""Moments, and the batches of entries between them. A busy member makes a batch in every turn."""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Sequence
from itertools import accumulate, pairwise
from typing import Final, NamedTuple

from pyetcd.member.applying.outcomes import UNKNOWN, is_known

LENGTH_BYTES: Final = 4
OUTCOME_BYTES: Final = 4


class Moment(NamedTuple):
    """The state after the log entry with the index `entry`."""

    entry: int
    revision: int
    unix_ms: int


class AppliedEntries:
    """Consecutive entries that were applied together. `lengths` says how `data` divides into them.

    All were requested by `unix_ms`. Neither they nor later entries were acknowledged before `earliest_ms`,
    which is `doubt_ms` earlier. The state at a time between the two is unknown.

    `has_former_order` says that the grants among them were archived by 0.6.0 or earlier, which sorted a
    role's permissions differently. `outcomes` has what applying each entry has decided (see
    `member/applying/outcomes.py`), and is empty if 0.7.0 or earlier has archived them.
    """

    __slots__ = (
        "data",
        "earliest_ms",
        "entry",
        "has_former_order",
        "lengths",
        "outcomes",
        "previous",
        "revision",
        "unix_ms",
    )

    def __init__(
        self,
        entry: int,
        revision: int,
        unix_ms: int,
        lengths: bytes,
        data: bytes,
        doubt_ms: int,
        outcomes: bytes,
        has_former_order: bool = False,
    ) -> None:
        self.entry = entry
        self.revision = revision
        self.unix_ms = unix_ms
        self.lengths = lengths
        self.data = data
        self.outcomes = outcomes
        self.earliest_ms = unix_ms - doubt_ms
        self.has_former_order = has_former_order
        self.previous = entry - len(lengths) // LENGTH_BYTES  # the index of the entry before the first

    @property
    def end(self) -> Moment:
        return Moment(self.entry, self.revision, self.unix_ms)

    @property
    def doubt_ms(self) -> int:
        return self.unix_ms - self.earliest_ms

    def entries_after(self, index: int) -> list[bytes]:
        """Return the data of this batch's entries after `index`."""
        lengths = struct.unpack(f"<{self.entry - self.previous}I", self.lengths)
        offsets = list(accumulate(lengths, initial=0))
        skipped = max(index - self.previous, 0)
        return [self.data[start:end] for start, end in pairwise(offsets[skipped:])]

    def outcomes_after(self, index: int) -> list[int]:
        """Return the outcomes of this batch's entries after `index`."""
        count = self.entry - self.previous
        outcomes = list(struct.unpack(f"<{count}I", self.outcomes)) if self.outcomes else [UNKNOWN] * count
        return outcomes[max(index - self.previous, 0) :]

    def has_outcomes_after(self, index: int) -> bool:
        """Return whether the outcome of each entry after `index` is known."""
        return all(is_known(outcome) for outcome in self.outcomes_after(index))


def batch_of(
    entry: int,
    revision: int,
    unix_ms: int,
    entries: list[bytes],
    doubt_ms: int = 0,
    outcomes: Sequence[int] = (),
) -> AppliedEntries:
    """Pack entries into a batch. `entry` is the index of the last."""
    lengths = struct.pack(f"<{len(entries)}I", *[len(each) for each in entries])
    return AppliedEntries(
        entry=entry,
        revision=revision,
        unix_ms=unix_ms,
        lengths=lengths,
        data=b"".join(entries),
        doubt_ms=doubt_ms,
        outcomes=struct.pack(f"<{len(outcomes)}I", *outcomes),
    )


def fingerprint_of(entry: bytes) -> str:
    return hashlib.sha256(entry).hexdigest()[:32]
