"""The lock between the client's threads. A signal handler that raises cannot leave it held."""

from __future__ import annotations

from _thread import RLock


class ThreadLock(RLock):  # type: ignore[misc]  # only the type stubs call `RLock` final
    """A reentrant lock for `with` statements.

    Python runs signal handlers when a function in C returns. In 3.14 that includes the inherited `__enter__`,
    whose statement then never releases the lock (CPython's issue 148874). No handler runs after an operator,
    or when a function in Python returns.
    """

    __slots__ = ()

    def __enter__(self) -> bool:  # type: ignore[override]  # the stubs give it the arguments of `acquire`
        return True in iter(self.acquire, False)  # the operator `in` calls `acquire`, once
