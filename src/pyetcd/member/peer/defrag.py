"""The peer request for `--auto-defrag`. Go etcd lacks it, and responds with 404."""

from enum import Enum
from typing import Final

DEFRAG_STATE: Final = "/pyetcd/defrag"


class DefragState(Enum):
    """A member's part in `--auto-defrag`. The value is the response body."""

    IDLE = b"idle"
    DUE = b"due"
    RUNNING = b"running"
