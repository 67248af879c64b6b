"""Logging in zap's format: one line for each event, with etcd's keys and messages.

`log = logs.get("mvcc")`, then `log.info("restored last compact revision", {"restored-compact-revision": 7})`.
The levels are etcd's: debug, info, warn, error, fatal. The executable sets the outputs, the format and the
level once, with `setup`. Until then, lines of level info and above go to stderr as JSON.

Rules:

* A disabled level costs one comparison.
* After a message has occurred 100 times within a second, only every hundredth is written, as with zap's
  sampling in etcd. A flood of one message therefore neither fills the disk nor slows the loop.
* The calling thread writes the line. Inside `aside`, background threads write instead, so that an event loop
  never blocks. See `sinks`.
* Logging never raises. A closed pipe, a full disk or an odd field value loses the line at worst.
* Values are rendered as in Go: a `timedelta` as `1m30s`, bytes as text, an exception as its message.
* Long texts are abridged and unprintable characters escaped (`texts`), so fields may hold a client's text.
* Callers must not pass secrets, because nothing here can detect them.

The implementation is in `lines`, which is imported on first use, because etcdctl needs only `base.gotext`.
"""

from typing import TYPE_CHECKING

from pyetcd.base.gotext import duration, duration_ns, quote

__all__ = [
    "DEBUG",
    "ERROR",
    "FATAL",
    "FORMATS",
    "INFO",
    "LEVELS",
    "WARN",
    "Fields",
    "Log",
    "ago",
    "aside",
    "duration",
    "duration_ns",
    "flush",
    "get",
    "level_named",
    "quote",
    "set_level",
    "setup",
    "stopwatch",
]

if TYPE_CHECKING:
    from pyetcd.base.logs.lines import (
        DEBUG,
        ERROR,
        FATAL,
        FORMATS,
        INFO,
        LEVELS,
        WARN,
        Fields,
        Log,
        ago,
        aside,
        flush,
        get,
        level_named,
        set_level,
        setup,
        stopwatch,
    )
else:

    def __getattr__(name: str) -> object:
        import pyetcd.base.logs.lines as lines

        value = globals()[name] = getattr(lines, name)
        return value
