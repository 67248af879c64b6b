"""Judges the output of a Go test, and decides whether it may run again.

Only output that reports a pass is a pass: a crash, a time-out and a pattern that matches nothing all fail.
So do a failure that comes after the test's own result, and a member that logs a bug of its own, at which Go
etcd would panic. The exit status is not used, because etcd's programs end with 1 if a goroutine of their own
is left after the last test, which says nothing about the server.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from enum import Enum

from tests.suites.catalog import KUBERNETES, Case
from tests.suites.known import KNOWN, Known
from tests.support.own_faults import OWN_FAULT

RUNS_MAX = 5  # of a scenario whose runs prove nothing

# The suite cuts off a member and waits for it to fall behind, but its proxy does not stop all traffic.
# Other faults report the same words when a member does not start again, and that is a failure.
_CUT_HAS_LEAKED = re.compile(r'Failed to trigger failpoint.*"blackholePeerNetwork".*deadline exceeded')
_FOLLOWS_FROM_IT = re.compile(
    r"failed triggering failpoint|Traffic finished before failure was injected|max revision not set"
    r"|context canceled"
)
# The suite polls the member that it has cut off for a minute, with pauses of 0.1 s.
_POLLED_REVISION = re.compile(r"blackholedMemberRevision: (\d+)")
_POLLS_MIN = 300
_LAST_POLLS = 30
# etcd 3.6 spells out the ID 0 of the founding entries, unlike 3.7. The suite lets the logs vote on them,
# and a new member that got a snapshot has no vote. It then cannot validate watches and serializable reads.
_FOUNDING_TIE = re.compile(r'(?s)mismatching entries on raft index 1,.{,200}?[-+]\s+"\\b\\x00",\n')
_ERROR = re.compile(r"(?m)^ +(?:main_test|traffic)\.go:\d+:(.*)")
_VALIDATIONS = ("Linearization success", "Watch validation success", "Serializable validation success")


class Outcome(Enum):
    PASSED = "passed"
    NO_SERVER = "no server"  # it passed without starting a member, so it is no evidence
    SKIPPED = "skipped"
    KNOWN_FAILURE = "known failure"
    FAILED = "FAILED"


@dataclass(frozen=True, slots=True)
class Verdict:
    outcome: Outcome
    complaints: tuple[str, ...] = ()
    excuses: frozenset[Known] = frozenset()
    repeated_runs: int = 0


def settle(case: Case, run: Callable[[int], str]) -> Verdict:
    """Run a case until it proves something. `run` takes the run's number, and returns the output."""
    for earlier in range(RUNS_MAX):
        output = run(earlier + 1)
        if not (_is_untriggered(output) or _is_tied(output)):
            return replace(judge(case, output), repeated_runs=earlier)
    return Verdict(Outcome.FAILED, (f"{case} has proved nothing in any run",), repeated_runs=RUNS_MAX)


def judge(case: Case, output: str, known: Sequence[Known] = KNOWN) -> Verdict:
    """Return the verdict on one run."""
    statuses = _statuses(case, output)
    if not statuses:
        return Verdict(Outcome.FAILED, (f"{case} has crashed or not run",))
    if own_fault := OWN_FAULT.search(output):
        return Verdict(Outcome.FAILED, (f"{case} has a member that logged: {own_fault[0]}",))
    excuses = {
        name: _excuse(name, status, output, known) for name, status in statuses.items() if status != "PASS"
    }
    complaints = tuple(f"{statuses[name]} {name}" for name, excuse in excuses.items() if excuse is None)
    if case.package == "robustness" and not complaints and not _is_validated(output):
        complaints = (f"{case} has not validated its history",)
    if complaints:
        outcome = Outcome.FAILED
    elif {"FAIL", "HANG"} & set(statuses.values()):
        outcome = Outcome.KNOWN_FAILURE
    elif "PASS" not in statuses.values():
        outcome = Outcome.SKIPPED
    elif case.suite == KUBERNETES and "\nmember: " not in output:
        outcome = Outcome.NO_SERVER
    else:
        outcome = Outcome.PASSED
    return Verdict(outcome, complaints, frozenset(filter(None, excuses.values())))


def _statuses(case: Case, output: str) -> dict[str, str]:
    """Return the status of each innermost test, and of each test that fails although no subtest does."""
    if "panic: test timed out" in output:
        return {str(case): "HANG"}
    reported = {name: status for status, name in re.findall(r"--- (PASS|FAIL|SKIP): (\S+) \(", output)}
    if case.test not in reported or not _has_ended(output):
        return {}
    if "FAIL" not in reported.values() and re.search(r"(?m)^(FAIL$|panic: )", output.rpartition("\n--- ")[2]):
        return {}
    statuses = {}
    for name, status in reported.items():
        below = {its for other, its in reported.items() if other.startswith(f"{name}/")}
        if not below or (status != "PASS" and status not in below):
            statuses[str(replace(case, test=name))] = status
    return statuses


def _excuse(name: str, status: str, output: str, known: Sequence[Known]) -> Known | None:
    return next((entry for entry in known if entry.covers(name, status) and entry.sign in output), None)


def _has_ended(output: str) -> bool:
    return re.search(r"(?m)^(PASS|FAIL)$", output) is not None


def _is_validated(output: str) -> bool:
    return all(success in output for success in _VALIDATIONS)


def _has_kept_up(output: str) -> bool:
    """Say whether the member behind the cut went on answering and advancing, so that nothing hung."""
    revisions = [int(each) for each in _POLLED_REVISION.findall(output)]
    return len(revisions) >= _POLLS_MIN and revisions[-1] > revisions[-_LAST_POLLS]


def _is_untriggered(output: str) -> bool:
    """Say whether a scenario has missed its fault, has validated its history, and has no other error."""
    return (
        _CUT_HAS_LEAKED.search(output) is not None
        and _has_ended(output)
        and _has_kept_up(output)
        and _is_validated(output)
        and not OWN_FAULT.search(output)
        and all(_FOLLOWS_FROM_IT.search(error) for error in _ERROR.findall(output))
    )


def _is_tied(output: str) -> bool:
    """Say whether a linearizable scenario's only error is the tie between two forms of a founding entry."""
    return (
        _FOUNDING_TIE.search(output) is not None
        and re.search(r"--- FAIL: \S+/MemberReplace \(", output) is not None
        and len(_ERROR.findall(output)) == 1
        and _has_ended(output)
        and "Linearization success" in output
        and not OWN_FAULT.search(output)
    )
