"""The survey's choice of cases and its table, and a few cases on one small member."""

import sys
from argparse import Namespace
from collections import Counter
from pathlib import Path

import pytest

from bench.programs import Programs
from bench.servers import GO, PYETCD
from bench.survey.__main__ import SUBJECTS, chosen, play, worst_first
from bench.survey.cases import calls
from pyetcd.proto.rpc_pb2 import RangeRequest


def test_no_two_cases_share_a_name() -> None:
    names = Counter(name for subject in SUBJECTS for cases in subject.CASES.values() for name in cases)
    assert names.most_common(1)[0][1] == 1


def test_cases_are_chosen_by_name_or_pattern_and_a_misspelt_one_is_refused() -> None:
    scenes = chosen(["status", "auth-jwt-*"])
    assert [list(cases) for cases in scenes.values()] == [["status"], ["auth-jwt-get", "auth-jwt-put"]]
    with pytest.raises(SystemExit, match="no case matches stauts"):
        chosen(["status", "stauts"])


def test_the_table_begins_with_failures_and_then_the_worst_ratio() -> None:
    results = {"good": {GO: [400.0], PYETCD: [200.0]}, "bad": {GO: [1.0], PYETCD: [3.0]}, "broken": {}}
    assert worst_first(results) == [
        ["broken", "", "", "failed"],
        ["bad", "1.00", "3.00", "3.00×"],
        ["good", "400", "200", "0.50×"],
    ]


def test_cases_measure_a_member_and_a_failed_one_stops_no_other() -> None:
    [(scene, cases)] = chosen(["txn-100-puts", "watch-create-cancel", "lock-alone", "json-get"]).items()
    programs = Programs(Path("goetcd"), Path("etcd"), Path("load"), "go1", Path(sys.executable).parent)
    refused = calls(RangeRequest(key=b"k", revision=1 << 40), 1)
    options = Namespace(servers=[PYETCD], scale=0.01, rounds=1)
    results = play(scene, {"refused": refused, **cases}, programs, options)
    assert results.pop("refused") == {}
    assert [figures[PYETCD][0] > 0 for figures in results.values()] == [True] * 4
