"""The runner of the outside suites lets no failure through. These tests need neither Go nor root."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.simulator.proof import SOURCE
from tests.suites.catalog import ETCD, KUBERNETES, Case
from tests.suites.changes import Addition, Edit, Outdated
from tests.suites.known import Known
from tests.suites.proof import DEFECTS
from tests.suites.report import keep_failures, report
from tests.suites.verdicts import RUNS_MAX, Outcome, Verdict, judge, settle

CASE = Case(ETCD, "e2e", "TestA")
LISTED = (
    Known("FAIL", "a reason", "the cause", ("e2e/TestA/broken",)),
    Known("HANG", "a reason", "waiting", ("e2e/TestA",)),
    Known("SKIP", "a reason", "", ("e2e/TestA/special*",)),
)
MISSED_CUT = """\
    logger.go:1: ERROR Failed to trigger failpoint {"failpoint": "blackholePeerNetwork", "deadline exceeded"}
    main_test.go:2: failed triggering failpoint, err: context deadline exceeded
    traffic.go:3: Traffic finished before failure was injected: context canceled
    logger.go:1: INFO Linearization success
    logger.go:1: INFO Watch validation success
    logger.go:1: INFO Serializable validation success
"""


def polls(revisions) -> str:
    return "".join(f"    network.go:5: blackholedMemberRevision: {each}\n" for each in revisions)


LEAKED_CUT = polls(range(500)) + MISSED_CUT
TIE = """\
    main_test.go:1: mismatching entries on raft index 1, diff: Message{
        - \t\t"\\b\\x00",
    logger.go:1: INFO Linearization success
--- FAIL: TestA (0.20s)
    --- FAIL: TestA/MemberReplace (0.10s)
FAIL
"""
OWN_BUG = '{"level":"error","msg":"internal error in the event loop; please report it"}\n'


def output(status: str, **subtests: str) -> str:
    """Return the end of what Go prints for TestA."""
    lines = [f"    --- {its}: TestA/{name} (0.10s)\n" for name, its in subtests.items()]
    return f"--- {status}: TestA (0.20s)\n{''.join(lines)}{'FAIL' if status == 'FAIL' else 'PASS'}\n"


def settled(*outputs: str) -> tuple[Outcome, int]:
    verdict = settle(CASE, lambda number: outputs[number - 1])
    return verdict.outcome, verdict.repeated_runs


@pytest.mark.parametrize(
    ("text", "outcome"),
    [
        (output("PASS"), Outcome.PASSED),
        (output("PASS", special="SKIP", other="PASS"), Outcome.PASSED),
        (output("PASS", special1="SKIP", special2="SKIP"), Outcome.SKIPPED),
        ("the cause\n" + output("FAIL", broken="FAIL", other="PASS"), Outcome.KNOWN_FAILURE),
        ("waiting\npanic: test timed out", Outcome.KNOWN_FAILURE),
    ],
)
def test_passes_and_listed_results_are_accepted(text: str, outcome: Outcome) -> None:
    assert judge(CASE, text, LISTED).outcome is outcome


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        (output("FAIL"), "FAIL e2e/TestA"),
        ("panic: test timed out", "HANG e2e/TestA"),
        (output("SKIP"), "SKIP e2e/TestA"),
        (output("FAIL", other="PASS"), "FAIL e2e/TestA"),
        (output("PASS", one="PASS", other="SKIP"), "SKIP e2e/TestA/other"),
        (output("FAIL", special="FAIL"), "FAIL e2e/TestA/special"),
        ("another reason\n" + output("FAIL", broken="FAIL"), "FAIL e2e/TestA/broken"),
        ("the cause\n" + output("FAIL", broken="FAIL", other="FAIL"), "FAIL e2e/TestA/other"),
    ],
)
def test_what_is_not_listed_fails_by_name(text: str, complaint: str) -> None:
    verdict = judge(CASE, text, LISTED)
    assert (verdict.outcome, verdict.complaints) == (Outcome.FAILED, (complaint,))


@pytest.mark.parametrize("text", ["", "no tests to run\nPASS\n", "--- PASS: TestA (0.1s)\npanic: late\n"])
def test_a_test_that_has_not_run_to_its_end_fails(text: str) -> None:
    assert judge(CASE, text).outcome is Outcome.FAILED


@pytest.mark.parametrize("end", ["FAIL\n", "PASS\npanic: Fail in goroutine after TestA has completed\n"])
def test_a_failure_after_the_tests_own_result_counts(end: str) -> None:
    assert judge(CASE, f"=== RUN\n--- PASS: TestA (0.1s)\n{end}").outcome is Outcome.FAILED


@pytest.mark.parametrize("text", [output("PASS"), "the cause\n" + output("FAIL", broken="FAIL")])
def test_a_bug_that_a_member_logs_fails_the_test(text: str) -> None:
    assert judge(CASE, OWN_BUG + text, LISTED).outcome is Outcome.FAILED


def test_a_scenario_of_robustness_passes_only_with_all_validations() -> None:
    case, log = Case(ETCD, "robustness", "TestA"), MISSED_CUT + output("PASS")
    assert judge(case, log).outcome is Outcome.PASSED
    assert judge(case, log.replace("Watch validation success", "")).outcome is Outcome.FAILED


def test_a_test_of_kubernetes_counts_only_if_it_has_started_a_member() -> None:
    case = Case(KUBERNETES, "pkg/storage/etcd3", "TestA")
    assert judge(case, output("PASS")).outcome is Outcome.NO_SERVER
    assert judge(case, "=== RUN\nmember: ready\n" + output("PASS")).outcome is Outcome.PASSED


def test_a_run_without_its_fault_is_repeated_and_counted_apart() -> None:
    untriggered = LEAKED_CUT + output("FAIL")
    assert settled(untriggered, untriggered, output("PASS")) == (Outcome.PASSED, 2)
    assert settled(untriggered, output("FAIL"), output("PASS")) == (Outcome.FAILED, 1)
    assert settled(*[untriggered] * RUNS_MAX, output("PASS")) == (Outcome.FAILED, RUNS_MAX)


def test_a_tie_between_founding_entries_is_repeated_and_never_accepted() -> None:
    assert settled(TIE, output("PASS")) == (Outcome.PASSED, 1)
    assert settled(*[TIE] * RUNS_MAX) == (Outcome.FAILED, RUNS_MAX)


@pytest.mark.parametrize(
    "log",
    [
        TIE.replace("success", "illegal"),
        TIE.replace("index 1,", "index 17,"),
        TIE.replace("x00", "x01"),
        "    main_test.go:4: the hashes differ\n" + TIE,
        OWN_BUG + TIE,
        TIE.replace("MemberReplace", "Kill"),
        TIE.removesuffix("FAIL\n"),
    ],
    ids=["stale read", "later entry", "other bytes", "hashes", "bug", "other fault", "crash"],
)
def test_a_tie_hides_no_violation(log: str) -> None:
    assert settled(log, output("PASS")) == (Outcome.FAILED, 0)


@pytest.mark.parametrize(
    "log",
    [
        "",
        LEAKED_CUT.replace("Linearization success", "Linearization illegal"),
        LEAKED_CUT.replace("Watch validation success", "Watch validation failed"),
        LEAKED_CUT.replace("blackholePeerNetwork", "Kill"),
        LEAKED_CUT + "    main_test.go:4: the hashes differ\n",
        polls([*range(400), *[400] * 100]) + MISSED_CUT,
        polls(range(50)) + MISSED_CUT,
        OWN_BUG + LEAKED_CUT,
    ],
    ids=["any failure", "stale read", "lost event", "no restart", "hashes", "no commit", "no status", "bug"],
)
def test_a_violation_is_never_repeated(log: str) -> None:
    assert settled(log + output("FAIL"), output("PASS")) == (Outcome.FAILED, 0)


def test_the_report_names_failures_and_ends_with_the_counts() -> None:
    repeated = Verdict(Outcome.PASSED, repeated_runs=3)
    lines = report({CASE: judge(CASE, output("FAIL")), Case(ETCD, "e2e", "TestB"): repeated}).splitlines()
    assert "    FAIL e2e/TestA" in lines
    assert lines[-1].split() == ["e2e", "2", "1", "0", "0", "0", "1", "3"]


def test_the_names_and_logs_of_failures_are_kept_for_ci(tmp_path: Path) -> None:
    (tmp_path / "e2e").mkdir()
    for name in ("TestA", "TestAB"):
        (tmp_path / f"e2e/{name}.1.log").write_text(name)
    keep_failures({CASE: judge(CASE, output("FAIL"))}, tmp_path, tmp_path / "kept")
    kept = {file.name: file.read_text() for file in (tmp_path / "kept").iterdir()}
    assert kept == {"tests.txt": "FAIL e2e/TestA\n", "e2e-TestA.1.log": "TestA"}


@pytest.mark.parametrize(
    "change",
    [Edit("a.go", "gone", ""), Edit("a.go", "twice", ""), Edit("b.go", "twice", ""), Addition("a.go", "")],
)
def test_a_change_that_no_longer_fits_is_an_error(change: Edit | Addition, tmp_path: Path) -> None:
    (tmp_path / "a.go").write_text("twice twice")
    with pytest.raises(Outdated):
        change.apply(tmp_path)


def test_the_planted_defects_fit_the_code() -> None:
    for defect in DEFECTS:
        text = (SOURCE / defect.change.file).read_text()
        compile(defect.change.applied_to(text), defect.change.file, "exec")
