"""The steward's rules, and views of small clusters to try them on."""

from runpy import run_path
from types import SimpleNamespace
from typing import Any

from tests.chart.helm import CHART

rules = SimpleNamespace(**run_path(str(CHART / "files/steward/rules.py")))


def view(states: str, replicas: int, updated: str = "") -> Any:
    """Each pod is Ready, Down, just Crashed, a Learner, or was deleted in second 1 or 2."""
    named = {str(at): state for at, state in enumerate(states)}
    pods = {
        name: rules.Pod(name, state in "RC", name not in updated, int(state) if state.isdigit() else None)
        for name, state in named.items()
    }
    members = [rules.Member(int(name), name, int(name), "", state == "L") for name, state in named.items()]
    return rules.View(replicas, pods, members, {name for name in named if named[name] not in "DC"})
