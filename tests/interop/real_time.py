"""For tests whose subject is a real timer of another process, which a pause of the machine may outlast.

A failure is excused only by a measured delay. The test then begins again, so it never passes unchecked.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import wraps
from typing import ParamSpec, TypeVar

import grpc

ATTEMPTS = 10

Arguments = ParamSpec("Arguments")
Result = TypeVar("Result")


class TooLate(Exception):
    """A check has failed after a delay that explains it."""


@contextmanager
def excused_if(was_delayed: Callable[[], bool]) -> Iterator[None]:
    """Turn a failure of the block into TooLate if `was_delayed` holds by then."""
    try:
        yield
    except (AssertionError, grpc.RpcError) as error:
        if was_delayed():
            raise TooLate from error
        raise


def within(seconds: float, since: float | None = None) -> AbstractContextManager[None]:
    """The block may fail once `seconds` have passed, counted from now or from `since`."""
    end = (time.monotonic() if since is None else since) + seconds
    return excused_if(lambda: time.monotonic() >= end)


def again_if_late(attempt: Callable[Arguments, Result]) -> Callable[Arguments, Result]:
    """Begin again after TooLate, and after nothing else."""

    @wraps(attempt)
    def attempts(*arguments: Arguments.args, **named: Arguments.kwargs) -> Result:
        for _ in range(ATTEMPTS - 1):
            with suppress(TooLate):
                return attempt(*arguments, **named)
        return attempt(*arguments, **named)

    return attempts
