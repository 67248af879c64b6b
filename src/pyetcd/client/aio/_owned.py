"""Ends what has lost its owner to an exception, which a signal handler can raise at any moment.

Three rules make that safe:

1. Whatever works in the background has one `_drop`, which ends it from any state, any number of times.
2. A part is stored in its owner before it starts, so the owner's `_drop` finds it.
3. The call that starts or ends it drops it if it raises, and so does the end of its `with` block. Callers
   pass the result on with a bare `return`, during which Python runs no signal handler.

Nothing else drops it. A lease or a lock that a call has returned stays held without any reference.
"""

from __future__ import annotations

from functools import wraps
from typing import Any, Self, cast

from pyetcd.client._blocks import Block, Method, entered_block, guarded_exit
from pyetcd.client.aio import runtime


def drops_on_error(method: Method) -> Method:
    """Decorate a method of `Owned` that starts or ends it."""

    @wraps(method)
    async def dropping(self: Owned, *arguments: object, **options: object) -> Any:
        try:
            return await method(self, *arguments, **options)
        except BaseException:
            self._drop()
            raise

    return cast(Method, dropping)


class Owned(runtime.Startable):
    """A lease, watch, mirror or registration."""

    _block = Block()

    @drops_on_error
    async def __aenter__(self) -> Self:
        block = entered_block(self)
        await self._start()
        self._block = block
        block.guard(self._drop)
        return self

    @guarded_exit
    @drops_on_error
    async def __aexit__(self, kind: type[BaseException] | None = None, *exception: object) -> None:
        self._block.dismiss()
        self._block = Owned._block
        await self._leave_block(has_raised=kind is not None)

    async def _leave_block(self, *, has_raised: bool) -> None:
        raise NotImplementedError

    def _drop(self) -> None:
        """End whatever has started, and leave the requests for that to the background."""
        raise NotImplementedError
