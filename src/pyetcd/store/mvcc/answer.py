"""The store's result types: encoded responses, and work that is not finished yet.

A request returns one of three things:

* An `Answer` is complete.
* A `Job[Answer]` needs more slices only to build the response. A write is already visible, and a read has its
  revision. Later entries may be applied meanwhile.
* An `Unfinished` needs more slices to change the state. No later entry may be applied until its `steps` end.
"""

from __future__ import annotations

from collections.abc import Generator, Sequence
from dataclasses import dataclass

from pyetcd.base.runtime.compiler_hints import mypyc_attr

type Job[Result] = Generator[None, None, Result]


@mypyc_attr(acyclic=True, free_list_len=1)
class Answer:
    """A response: `revision` goes into the header, and `body` holds all other fields as encoded parts."""

    __slots__ = ("body", "revision")

    def __init__(self, revision: int, body: Sequence[bytes]) -> None:
        self.revision = revision
        self.body = body


@dataclass(frozen=True, slots=True)
class Unfinished:
    """A write whose conditions need more slices before it can be applied."""

    steps: Generator[None, None, Answer | Job[Answer]]


type Work = Answer | Job[Answer]
type Applied = Answer | Job[Answer] | Unfinished


def finish[Result](job: Generator[None, None, Result]) -> Result:
    """Run a job to its end without a loop: for tests, tools and recovery."""
    while True:
        try:
            next(job)
        except StopIteration as stop:
            result: Result = stop.value
            return result


def started[Result](job: Generator[None, None, Result]) -> Generator[None, None, Result]:
    """Run a job to its first yield, so that it takes its pin now.

    The job holds the pin until it ends or is closed.
    """
    try:
        next(job)
    except StopIteration as stop:
        return ended(stop.value)
    return job


def ended[Result](result: Result) -> Generator[None, None, Result]:
    """A job that has its result already."""
    return result
    yield
