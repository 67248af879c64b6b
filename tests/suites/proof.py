"""`make suites-proof`: plants defects in a copy of the code, and checks that the outside suites catch them.

Each test must pass on a copy without the defect, and fail with the expected words on a copy with it.
"""

from __future__ import annotations

import argparse
import shlex
import sys
from dataclasses import dataclass, replace
from pathlib import Path

from tests.go_programs import REPOSITORY
from tests.simulator.defects.defect import Change
from tests.simulator.proof import copy_with
from tests.suites.building import build
from tests.suites.catalog import ETCD, KUBERNETES, SUITES, Case
from tests.suites.running import PROGRAMS, check_machine, run
from tests.suites.verdicts import Outcome, judge

LOGS = REPOSITORY / "build" / "suites" / "proof"
CACHED_WATCH = "TestWatch/WatchCacheStallResume=false/WatchWithoutPrevKV=false"


@dataclass(frozen=True, slots=True)
class Planted:
    """A defect, and the cases that must catch it, each with words of its complaint."""

    name: str
    change: Change
    catchers: dict[Case, str]


DEFECTS = (
    Planted(
        "stale-reads",  # a read misses the latest revision
        Change(
            "store/mvcc/store.py",
            "if isinstance(request, PlainGet):\n            if self._backend.paging",
            "request = request.message() if isinstance(request, PlainGet) else request\n"
            "        request.revision = request.revision or max(self.revision - 1, self.compact_revision)\n"
            "        if False:\n            if self._backend.paging",
        ),
        {
            Case(ETCD, "common", "TestKVPut"): "Unexpected length of response",
            Case(ETCD, "robustness", "TestRobustnessRegression/Issue19179"): "Linearization illegal",
            Case(ETCD, "e2e", "TestRestoreCompactionRevBump"): "Not equal",
            Case(KUBERNETES, "pkg/storage/etcd3", "TestCreate"): "expecting non empty result",
        },
    ),
    Planted(
        "dropped-events",  # watchers miss every third revision
        Change(  # `robustness` ends with a put of this key, and would wait for its event for ever
            "store/mvcc/watch/group.py",
            "if groups:\n",
            "if groups and (change.revision % 3 or change.key == b'tombstone'):\n",
        ),
        {
            Case(ETCD, "common", "TestWatch/NoTLS"): "failed to get key-values from watch",
            Case(ETCD, "robustness", "TestRobustnessRegression/Issue19179"): "broke Reliable",
            Case(ETCD, "e2e", "TestDeleteEventDrop_Issue18089"): "should have 2 item(s), but has 1",
            Case(KUBERNETES, "pkg/storage/etcd3", "TestWatch/DeleteTriggerWatch"): "time out after waiting",
            Case(
                KUBERNETES, "pkg/storage/cacher", f"{CACHED_WATCH}/DeleteTriggerWatch"
            ): "time out after waiting",
        },
    ),
)


def main() -> int:
    parser = argparse.ArgumentParser(description="Do the outside suites catch planted defects?")
    parser.add_argument("suite", nargs="?", choices=SUITES, help="default: both")
    chosen = parser.parse_args().suite
    suites = [SUITES[chosen]] if chosen else list(SUITES.values())
    check_machine()
    for suite in suites:
        build(suite)
    trials = [(defect, case) for defect in DEFECTS for case in defect.catchers if case.suite in suites]
    caught = 0
    for defect, case in trials:
        flaw = _flaw(defect, case)
        caught += not flaw
        print(f"{defect.name}: {case} {flaw or 'catches it'}", flush=True)
    print(f"{caught} of {len(trials)} tests catch their defect; the logs are in {LOGS}")
    return int(caught != len(trials))


def _flaw(defect: Planted, case: Case) -> str:
    """Return why this case proves nothing about the defect, or an empty string."""
    harmless = replace(defect.change, new=defect.change.old)
    output = _run_with(harmless, case, LOGS / defect.name / f"{case}.without.log")
    if judge(case, output).outcome is not Outcome.PASSED:
        return "does NOT pass without the defect"
    output = _run_with(defect.change, case, LOGS / defect.name / f"{case}.with.log")
    if judge(case, output).outcome is not Outcome.FAILED:
        return "does NOT catch it"
    words = defect.catchers[case]
    return "" if words in output else f"fails, but NOT with {words!r}"


def _run_with(change: Change, case: Case, log: Path) -> str:
    with copy_with([change]) as directory:
        for name in PROGRAMS:  # etcd's harness passes on no PYTHONPATH, so a script sets it
            command = ["env", f"PYTHONPATH={directory}", str(Path(sys.executable).with_name(name))]
            script = Path(directory) / name
            script.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
            script.chmod(0o755)
        return run(case, Path(directory), log)


if __name__ == "__main__":
    sys.exit(main())
