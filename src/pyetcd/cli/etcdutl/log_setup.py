"""Log lines as etcdutl writes them: zap's console form on stderr, times to the second."""

from __future__ import annotations

import re

from pyetcd.base import logs
from pyetcd.base.logs.sinks import DescriptorSink

_STDERR = 2
# The timestamp that starts each line from `logs`: 2026-11-25T23:23:21.004512Z, or +0200 in place of Z.
_STAMP = re.compile(rb"(\S{19})\.\d+(?:Z|([+-]\d\d)(\d\d))\t")


class _WholeSeconds(DescriptorSink):
    """Rewrites timestamps to RFC 3339 with whole seconds, as etcd's etcdutl prints them."""

    def write(self, level: int, line: bytes) -> bool:
        match = _STAMP.match(line)
        if match is not None:
            zone = b"Z" if match[2] is None else match[2] + b":" + match[3]
            line = match[1] + zone + line[match.end() - 1 :]
        return super().write(level, line)


def to_console() -> None:
    """Send log lines to stderr."""
    logs.setup("info", "console", [_WholeSeconds(_STDERR)])


def to_nowhere() -> None:
    """Discard log lines."""
    logs.setup("info", "console", [])
