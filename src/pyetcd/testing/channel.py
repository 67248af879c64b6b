"""The control connection between a test's process and a member's, and its messages.

A request is `(tag, method of Control, arguments)`. The member sends `(tag, result)`, and announces the stages
of its start under the tags OPENED and READY.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

OPENED: Final = b"opened the data directory"
READY: Final = b"ready to serve client requests"

POLL_SECONDS: Final = 0.002


class Launch(NamedTuple):
    """The first message to a new process, which answers with its ID and calls `function` with `values`."""

    function: str  # as `module:name`, because the sender does not import it
    values: Sequence[object]
    argv: Sequence[str]
    environment: dict[str, str]
    directory: str
