"""A stand-in for `raft.Node`, for the parts that only read its state and hand it messages."""

from __future__ import annotations

from typing import NamedTuple

from pyetcd.raft import Message


class Progress(NamedTuple):
    match: int


class FakeNode:
    """Member 1. It records what it is asked to do, and the test sets its state."""

    id = 1

    def __init__(self, lead: int) -> None:
        self.lead = lead
        self.term = 1
        self.transferee = 0
        self.matches: dict[int, int] = {}  # a leader's
        self.error: Exception | None = None  # which `step` raises
        self.stepped: list[Message] = []
        self.asked_for: list[int] = []  # the targets of transfers

    @property
    def is_leader(self) -> bool:
        return self.lead == self.id

    def progress(self) -> dict[int, Progress]:
        return {id: Progress(match) for id, match in self.matches.items()}

    def step(self, message: Message) -> None:
        if self.error is not None:
            raise self.error
        self.stepped.append(message)

    def transfer_leader(self, to: int) -> None:
        self.asked_for.append(to)
        self.transferee = to
