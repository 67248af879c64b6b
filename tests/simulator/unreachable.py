"""What cannot run in a simulated member, and why. `make simulate-coverage` leaves it out of its second share.

An entry belongs here only if no load, fault or setting of the simulator could get there. The report complains
about an entry that no longer fits the source, and about one that did run.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal


@dataclass(frozen=True, slots=True)
class Unreachable:
    """A module, a function or class in it (`Store.put`), or the statements there that begin with the line
    `text`, without its indentation.

    A statement that never "runs" takes the rest of its block with it. The condition of an `if`, `elif`,
    `while` or `case` may instead be never "true" or never "false". A `for` is "true" when it has an item.
    """

    module: str  # below src/pyetcd
    reason: str
    function: str = ""
    text: str = ""
    never: Literal["runs", "true", "false"] = "runs"


UNREACHABLE: tuple[Unreachable, ...] = (
    Unreachable("member/process_metrics.py", "`patches` replaces it: it reads /proc", "ProcessMetrics"),
)

# The modules of `member` that only configure, log or count. All others decide something.
DECIDE_NOTHING: tuple[str, ...] = (
    "member/apply_times.py",
    "member/config.py",
    "member/config_check.py",
    "member/config_log.py",
    "member/features.py",
    "member/instruments.py",
    "member/loop_lag.py",
    "member/metrics.py",
    "member/peer_metrics.py",
    "member/process_metrics.py",
    "member/raft_log.py",
    "member/request_text.py",
    "member/request_times.py",
    "member/slow_requests.py",
    "member/tls_choice.py",
)
