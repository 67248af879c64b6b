"""Ends what has lost its owner to an exception, which a signal handler can raise at any moment.

Three rules make that safe:

1. Whatever works in the background has one `_drop`, which ends it from any state, any number of times.
2. A part is stored in its owner before it starts, so the owner's `_drop` finds it.
3. The call that starts or ends it drops it if it raises. Callers pass the result on with a bare `return`,
   during which Python runs no signal handler. Nothing else drops it, not even the loss of its last reference.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from typing import Any, Self, cast

from pyetcd._native import Guarded
from pyetcd.client.aio import runtime


class Finally:
    """Calls `cleanup` at the end of a block, and once more if that call is interrupted."""

    def __init__(self, cleanup: Callable[[], object]) -> None:
        self._cleanup = cleanup

    def __enter__(self) -> None:
        pass

    def _finish(self, *_: object) -> None:
        self._cleanup()

    __exit__ = Guarded(_finish, _finish)


def drops_on_error[Method: Callable[..., Any]](method: Method) -> Method:
    """Decorate a method of `Owned` that starts or ends it."""

    @wraps(method)
    async def dropping(self: Owned, *arguments: object, **options: object) -> Any:
        try:
            return await method(self, *arguments, **options)
        except BaseException:
            self._drop()
            raise

    return cast(Method, dropping)


def _guarded[Method: Callable[..., Any]](method: Method) -> Method:
    """Like `drops_on_error`, but a blocking method also drops it for an exception at its very start."""
    return cast(Method, runtime.guarded(drops_on_error(method), lambda owned: owned._drop()))


class Owned(runtime.Startable):
    """A lease, watch, mirror or registration."""

    @_guarded
    async def __aenter__(self) -> Self:
        await self._start()
        return self

    @_guarded
    async def __aexit__(self, kind: type[BaseException] | None = None, *exception: object) -> None:
        await self._leave_block(has_raised=kind is not None)

    async def _leave_block(self, *, has_raised: bool) -> None:
        raise NotImplementedError

    def _drop(self) -> None:
        """End whatever has started, and leave the requests for that to the background."""
        raise NotImplementedError
