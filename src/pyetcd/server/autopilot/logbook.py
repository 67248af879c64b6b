"""Records what the autopilot does: one sentence in the log, a count in the metrics, and a row in a report."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Collection
from datetime import UTC, datetime
from enum import Enum

from pyetcd.base import logs
from pyetcd.base.metrics import Registry
from pyetcd.server.autopilot.refusals import Refusals

KEPT_PER_ACTION = 20  # so that frequent actions do not displace rare ones
REPEAT_SECONDS = 60.0  # between two equal sentences about a lasting state
LASTING_MAX = 100

_log = logs.get("autopilot")


class Action(Enum):
    """A kind of thing that the autopilot does. The value is the metric's label."""

    COMPACT = "compact"
    DEFRAGMENT = "defragment"
    DISARM = "disarm"
    REFUSE = "refuse"
    THROTTLE = "throttle"
    WAIT = "wait"
    MOVE_ASIDE = "move-aside"
    JOIN = "join"
    REMOVE = "remove"
    ADD = "add"
    PROMOTE = "promote"
    MOVE_LEADER = "move-leader"
    RENEW = "renew"


_ROUTINE = frozenset((Action.COMPACT, Action.DEFRAGMENT, Action.PROMOTE, Action.RENEW))


class Logbook:
    """The actions since the process started. `unix` gives seconds since 1970, and `clock` is the loop's."""

    def __init__(
        self, unix: Callable[[], float], clock: Callable[[], float], noted: Collection[Action]
    ) -> None:
        self.noted = noted  # other actions are ignored
        self.refusals = Refusals(unix)
        self._unix = unix
        self._clock = clock
        self._counts: Counter[Action] = Counter()
        self._rows = {action: deque[tuple[int, dict[str, str]]](maxlen=KEPT_PER_ACTION) for action in Action}
        self._logged_at: dict[str, float] = {}

    def note(self, action: Action, sentence: str) -> None:
        """Log an action, count it, and keep it for the report."""
        if action not in self.noted:
            return
        write = _log.info if action in _ROUTINE else _log.warn
        write(sentence, {"autopilot-action": action.value})
        self._counts[action] += 1
        time = datetime.fromtimestamp(self._unix(), UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        row = {"time": time, "action": action.value, "reason": sentence}
        self._rows[action].append((self._counts.total(), row))

    def note_lasting(self, action: Action, sentence: str, topic: str = "") -> None:
        """Call `note`, unless this sentence, or another on `topic`, was logged within the last minute."""
        now = self._clock()
        topic = topic or sentence
        if topic in self._logged_at and now - self._logged_at[topic] < REPEAT_SECONDS:
            return
        if len(self._logged_at) >= LASTING_MAX:
            self._logged_at.clear()
        self._logged_at[topic] = now
        self.note(action, sentence)

    def actions(self) -> list[dict[str, str]]:
        """Return the latest actions of each kind, the oldest first."""
        numbered_rows = [numbered for rows in self._rows.values() for numbered in rows]
        return [row for _, row in sorted(numbered_rows)]

    def export(self, registry: Registry, actions: Collection[Action]) -> None:
        """Register the counters of `actions`, and the metrics of refusals."""
        family = registry.rows(
            "pyetcd_autopilot_actions_total", "counter", "What the autopilot has done.", ("action",)
        )
        family.rows = lambda: [((action.value,), self._counts[action]) for action in actions]
        self.refusals.export(registry)
