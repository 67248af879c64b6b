"""Notices the end of a `with` block, even if an exception keeps its `__exit__` from running.

A signal handler can raise at the start of any Python function, before a `try` in it counts. So neither
`__exit__` nor a call in a `finally` is sure to run. But a `with` statement looks `__exit__` up before it
calls `__enter__`, and holds the result until it is over, where no traceback can keep it. If each lookup makes
a new object, the end of that object is the end of the block.

Any other lookup, such as that of `ExitStack`, gets the ordinary method and no guard, because its result may
be dropped or used twice. So does a statement whose bytecode is unknown.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import partial
from opcode import opname
from threading import local
from types import FrameType, MethodType
from typing import Any, TypeVar, cast
from weakref import ref

Method = TypeVar("Method", bound=Callable[..., Any])

_WITH_LOOKUPS = ("BEFORE_WITH", "BEFORE_ASYNC_WITH", "LOAD_SPECIAL")  # the last since 3.14
_latest = local()  # `exit` refers weakly to the result of this thread's last lookup


class Block:
    """One run of a `with` statement on `manager`. The statement calls `exit`, which may be replaced."""

    def __init__(self, manager: object = None, exit: Callable[..., object] = lambda *_: None) -> None:
        self.manager = manager
        self.exit = exit
        self._statement: Callable[[], object] = lambda: None  # returns what the statement holds
        self._guard: ref[object] | None = None

    def guard(self, on_end: Callable[[], object]) -> None:
        """Call `on_end` when the statement ends, unless `dismiss` comes first."""
        if self._statement() is not None:  # a variable would let a traceback keep it
            self._guard = ref(self._statement(), lambda _: on_end())

    def dismiss(self) -> None:
        self._guard = None

    def leave(self, *exception: object) -> object:
        """Call `exit`. If that returns a coroutine, the statement goes on to hold that instead."""
        guard, coroutine = self._guard, self.exit(*exception)
        try:
            if guard is not None and coroutine is not None:
                self._guard = ref(coroutine, guard.__callback__)
            return coroutine
        except BaseException:
            del coroutine  # or the traceback would keep it
            raise


class _GuardedExit:
    def __init__(self, method: Callable[..., object]) -> None:
        self._method = method

    def __get__(self, manager: object, kind: type | None = None) -> Callable[..., object]:
        if manager is None:
            return self._method
        if not _is_starting_block(sys._getframe().f_back):
            return MethodType(self._method, manager)
        block = Block(manager, partial(self._method, manager))
        held = partial(Block.leave, block)  # unlike a bound method, it lives until its call returns
        block._statement = _latest.exit = ref(held)
        return held


def _is_starting_block(frame: FrameType | None) -> bool:
    return frame is not None and opname[frame.f_code.co_code[frame.f_lasti]] in _WITH_LOOKUPS


def guarded_exit(method: Method) -> Method:
    """Decorate an `__exit__` or `__aexit__`, so that `entered_block` finds the statements that use it."""
    return cast(Method, _GuardedExit(method))


def entered_block(manager: object) -> Block:
    """Return the block that is entering `manager`. Without a statement, its guard does nothing."""
    latest = vars(_latest).pop("exit", None)
    block: Block | None = latest().args[0] if latest and latest() else None
    return block if block is not None and block.manager is manager else Block()


def enters_result(caller: FrameType) -> bool:
    """Return whether the call that a frame is making is the expression of a `with` statement."""
    codes = caller.f_code.co_code[caller.f_lasti + 2 :: 2].replace(b"\0", b"")  # without arguments and caches
    following = [opname[code] for code in codes[:2]]
    return following[:1] == ["BEFORE_WITH"] or following == ["COPY", "LOAD_SPECIAL"]  # the latter since 3.14


class Finally:
    """Calls `cleanup` at the end of a block, and once more if that call is interrupted or skipped."""

    def __init__(self, cleanup: Callable[[], object]) -> None:
        self._cleanup = cleanup
        self._guard: ref[object] | None = None

    def __enter__(self) -> None:
        pass

    @property
    def __exit__(self) -> Callable[..., None]:
        held = partial(self._finish)
        self._guard = ref(held, self._finish)
        return held

    def _finish(self, *_: object) -> None:
        self._cleanup()
        self._guard = None
