"""Formats log lines, samples repeated messages and hands the lines to the sinks.

Other packages use these names through `pyetcd.base.logs`, whose docstring states the rules.
"""

from __future__ import annotations

import json
import math
import os
import sys
import time
import traceback
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import timedelta
from types import FrameType
from typing import Final

from pyetcd.base.gotext import duration
from pyetcd.base.logs.sinks import DescriptorSink, Outlet
from pyetcd.base.logs.texts import abridged, printable
from pyetcd.base.logs.thread import Sink

DEBUG: Final = 0
INFO: Final = 1
WARN: Final = 2
ERROR: Final = 3
FATAL: Final = 4

_NAMES: Final = ("debug", "info", "warn", "error", "fatal")
LEVELS: Final[Mapping[str, int]] = {name: number for number, name in enumerate(_NAMES)}
_ALIASES: Final = {"panic": "fatal", "dpanic": "fatal", "warning": "warn"}
FORMATS: Final = ("json", "console")

_LOGGERS: Final = ("raft",)  # packages whose lines have a `logger` field in etcd
# Frames name these folders. In the tarball, which has only bytecode, `__file__` names others.
_PACKAGE: Final = os.path.dirname(os.path.dirname(duration.__code__.co_filename))
_PYTHON: Final = os.path.dirname(contextmanager.__code__.co_filename)
_SAMPLE_FIRST: Final = 100
_SAMPLE_EVERY: Final = 100
_SAMPLE_MESSAGES_MAX: Final = 4096
_DEPTH_MAX: Final = 8  # of nested fields, which may form a cycle
_CLOSE_SECONDS: Final = 1.0  # how long a slow output may take for its remaining lines

Fields = Mapping[str, object]


class Log:
    """The logger of one package. Each call writes one line and returns. After `fatal`, the caller must exit.

    Pass an unexpected failure as `exc`. Its message goes under `error`, unless the fields have that key, and
    its traceback under `stacktrace`. Pass an expected failure in the fields, as `{"error": error}`.
    """

    __slots__ = ("_out", "logger", "room")

    def __init__(self, room: str, out: _Output) -> None:
        self.room = room
        self.logger = room if room in _LOGGERS else ""
        self._out = out

    def debug(self, msg: str, fields: Fields | None = None, exc: BaseException | None = None) -> None:
        if self._out.level <= DEBUG:
            self._out.write(self, DEBUG, msg, fields, exc, sys._getframe(1))

    def info(self, msg: str, fields: Fields | None = None, exc: BaseException | None = None) -> None:
        if self._out.level <= INFO:
            self._out.write(self, INFO, msg, fields, exc, sys._getframe(1))

    def warn(self, msg: str, fields: Fields | None = None, exc: BaseException | None = None) -> None:
        if self._out.level <= WARN:
            self._out.write(self, WARN, msg, fields, exc, sys._getframe(1))

    def error(self, msg: str, fields: Fields | None = None, exc: BaseException | None = None) -> None:
        if self._out.level <= ERROR:
            self._out.write(self, ERROR, msg, fields, exc, sys._getframe(1))

    def fatal(self, msg: str, fields: Fields | None = None, exc: BaseException | None = None) -> None:
        self._out.write(self, FATAL, msg, fields, exc, sys._getframe(1))

    def enabled(self, level: int) -> bool:
        """Return whether lines of this level are written. Check it before building costly fields."""
        return self._out.level <= level


class _Output:
    """The state that all loggers of the process share: level, format, sinks and sampling counts."""

    def __init__(self) -> None:
        self.level: int = INFO
        self.console = False
        self.outlets: list[Outlet] = [Outlet(DescriptorSink(2), self._lost_line)]
        self._loops = 0  # the number of active `aside` blocks
        self._callers: dict[str, str] = {}
        self._clock = _Clock()
        self._seen: dict[tuple[int, str], int] = {}
        self._seen_second = 0

    def write(
        self,
        log: Log,
        level: int,
        msg: str,
        fields: Fields | None,
        exc: BaseException | None,
        frame: FrameType,
    ) -> None:
        now_ns = time.time_ns()
        if not self._sampled(level, msg, now_ns // 1_000_000_000):
            return
        if exc is not None:
            fields = _with_error(fields, exc)
        data = self._line(log, level, now_ns, msg, fields, frame)
        for outlet in self.outlets:
            outlet.write(level, data)

    def _line(
        self, log: Log, level: int, now_ns: int, msg: str, fields: Fields | None, frame: FrameType
    ) -> bytes:
        filename = frame.f_code.co_filename
        if filename.startswith(_PYTHON) and not filename.startswith(_PACKAGE):
            # Compiled code has no frame, so this one belongs to the loop or a thread.
            caller = f"{log.room}/compiled:0"
        else:
            caller = f"{self._caller(filename)}:{frame.f_lineno}"
        stamp, msg = self._clock.text(now_ns), abridged(msg)
        if self.console:
            line = _console_line(_NAMES[level], stamp, log.logger, caller, msg, fields)
        else:
            line = _json_line(_NAMES[level], stamp, log.logger, caller, msg, fields)
        return line.encode("utf-8", "replace")

    def _lost_line(self, count: int) -> bytes:
        fields = {"lost-lines": count}
        return self._line(get("logs"), WARN, time.time_ns(), "log lines were lost", fields, sys._getframe(1))

    def set_sinks(self, sinks: Sequence[Sink]) -> None:
        known = {id(outlet.sink): outlet for outlet in self.outlets}
        self.outlets = [
            known.pop(id(sink)) if id(sink) in known else Outlet(sink, self._lost_line) for sink in sinks
        ]
        if self._loops:
            for outlet in self.outlets:
                outlet.start_thread()
        for outlet in known.values():
            outlet.close(_CLOSE_SECONDS)

    def forked(self) -> None:
        self._loops = 0
        for outlet in self.outlets:
            outlet.forked()

    def loop_begins(self) -> None:
        self._loops += 1
        for outlet in self.outlets:
            outlet.start_thread()

    def loop_ends(self) -> None:
        self._loops -= 1
        if not self._loops:
            for outlet in self.outlets:
                outlet.stop_thread(_CLOSE_SECONDS)

    def _sampled(self, level: int, msg: str, second: int) -> bool:
        if second != self._seen_second or len(self._seen) >= _SAMPLE_MESSAGES_MAX:
            self._seen_second = second
            self._seen.clear()
        key = (level, msg)
        count = self._seen[key] = self._seen.get(key, 0) + 1
        return count <= _SAMPLE_FIRST or (count - _SAMPLE_FIRST) % _SAMPLE_EVERY == 0

    def _caller(self, filename: str) -> str:
        short = self._callers.get(filename)
        if short is None:
            short = self._callers[filename] = "/".join(filename.rsplit("/", 2)[-2:])
        return short


class _Clock:
    """Formats timestamps as etcd does, in local time with microseconds. It caches each second's text."""

    def __init__(self) -> None:
        self._made = (-1, "", "")  # second, head, zone: one tuple, so that threads replace it atomically

    def text(self, now_ns: int) -> str:
        second, rest = divmod(now_ns, 1_000_000_000)
        made, head, zone = self._made
        if second != made:
            local = time.localtime(second)
            head = time.strftime("%Y-%m-%dT%H:%M:%S", local)
            zone = time.strftime("%z", local) if local.tm_gmtoff else "Z"
            self._made = (second, head, zone)
        return f"{head}.{rest // 1000:06d}{zone}"


def _with_error(fields: Fields | None, exc: BaseException) -> Fields:
    merged: dict[str, object] = dict(fields) if fields else {}
    merged.setdefault("error", exc)
    if exc.__traceback__ is not None:
        merged["stacktrace"] = "".join(traceback.format_exception(exc)).rstrip("\n")
    return merged


def _render(value: object) -> object:
    """Convert a value that the JSON encoder does not know into one that it does."""
    if isinstance(value, timedelta):
        return duration(value / timedelta(seconds=1))
    if isinstance(value, BaseException):
        return str(value) or type(value).__name__
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value).decode("utf-8", "replace")
    if isinstance(value, Mapping):
        return {str(key): item for key, item in value.items()}
    if isinstance(value, Sequence | set | frozenset):
        return list(value)
    return str(value)


_compact = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), check_circular=False).encode
_string = json.encoder.encode_basestring
_spaced = json.JSONEncoder(ensure_ascii=False, check_circular=False).encode


def _encode(encode: Callable[[object], str], fields: Fields) -> str:
    return printable(encode(_plain(fields, _DEPTH_MAX)))


def _plain(value: object, depth: int) -> object:
    """Make `value` encodable: texts are abridged, NaN and infinities become zap's strings, and nesting is cut
    at `depth`."""
    if depth == 0:
        return f"<{type(value).__name__}>"
    if isinstance(value, float):
        if math.isfinite(value):
            return value
        return "NaN" if math.isnan(value) else ("+Inf" if value > 0 else "-Inf")
    if value is None or isinstance(value, int):
        return value
    rendered = value if isinstance(value, str | dict | list) else _render(value)
    if isinstance(rendered, dict):
        return {str(key): _plain(item, depth - 1) for key, item in rendered.items()}
    if isinstance(rendered, list):
        return [_plain(item, depth - 1) for item in rendered]
    return abridged(str(rendered))


def _json_line(level: str, stamp: str, logger: str, caller: str, msg: str, fields: Fields | None) -> str:
    named = f'"logger":"{logger}",' if logger else ""
    message = printable(_string(msg))
    head = f'{{"level":"{level}","ts":"{stamp}",{named}"caller":{_string(caller)},"msg":{message}'
    if not fields:
        return head + "}\n"
    return f"{head},{_encode(_compact, fields)[1:]}\n"


def _console_line(level: str, stamp: str, logger: str, caller: str, msg: str, fields: Fields | None) -> str:
    """Use zap's console format: tab-separated, fields as spaced JSON, a stack trace on separate lines."""
    msg = printable(msg)
    if logger:
        caller = f"{logger}\t{caller}"
    if not fields:
        return f"{stamp}\t{level}\t{caller}\t{msg}\n"
    stack = fields.get("stacktrace")
    if stack is None:
        return f"{stamp}\t{level}\t{caller}\t{msg}\t{_encode(_spaced, fields)}\n"
    stack = "\n".join(map(printable, abridged(str(stack)).split("\n")))
    rest = {key: value for key, value in fields.items() if key != "stacktrace"}
    return f"{stamp}\t{level}\t{caller}\t{msg}\t{_encode(_spaced, rest)}\n{stack}\n"


_output = _Output()
os.register_at_fork(after_in_child=_output.forked)
_logs: dict[str, Log] = {}


def get(room: str) -> Log:
    """Return the logger of the package named `room`. The same name always gives the same object."""
    log = _logs.get(room)
    if log is None:
        log = _logs[room] = Log(room, _output)
    return log


def setup(level: str, log_format: str, sinks: Sequence[Sink]) -> None:
    """Set the level, the format (`json` or `console`) and the outputs. Raise KeyError for a bad level."""
    assert log_format in FORMATS, log_format
    _output.level = LEVELS[level]
    _output.console = log_format == "console"
    _output.set_sinks(sinks)


def level_named(text: str) -> str | None:
    """Return the canonical name of a level, or None. Any letter case and zap's aliases are accepted."""
    level = text.lower()
    level = _ALIASES.get(level, level)
    return level if level in LEVELS else None


def set_level(level: str) -> None:
    """Change the level of a running process. Raise KeyError for an unknown level."""
    _output.level = LEVELS[level]


@contextmanager
def aside() -> Iterator[None]:
    """Let background threads write the lines, so that an event loop in this block never waits for them.

    A killed process may lose the lines of its last milliseconds, so signals should trigger an orderly
    shutdown.
    """
    _output.loop_begins()
    try:
        yield
    finally:
        _output.loop_ends()


def ago(seconds: float) -> str:
    """Return the log timestamp of the moment `seconds` ago."""
    return _Clock().text(time.time_ns() - round(seconds * 1e9))


def flush(timeout_seconds: float = 1.0) -> None:
    """Wait up to the timeout for pending lines to be written. Call this before exiting."""
    until = time.monotonic() + timeout_seconds
    for outlet in _output.outlets:
        outlet.flush(max(until - time.monotonic(), 0.0))


def stopwatch() -> Callable[[], str]:
    """Return a function that gives the time since this call as a Go duration."""
    began = time.monotonic()
    return lambda: duration(time.monotonic() - began)
