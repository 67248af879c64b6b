"""The steward's rules, over every state of a small cluster."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product
from typing import Any

import pytest

from tests.chart.steward_views import rules, view


def views_with_a_quorum(of_states: str) -> Iterator[Any]:
    for size in (3, 4, 5):
        for states, replicas in product(product(of_states, repeat=size), (1, 2, 3, 4, 5)):
            if stands(seen := view("".join(states), replicas), seen.answering):
                yield seen


def stands(seen: Any, running: set[str], without: object = None) -> bool:
    votes = [each.name in running for each in seen.members if not each.is_learner and each != without]
    return votes.count(True) > votes.count(False)


def test_all_that_may_happen_at_once_leaves_a_quorum() -> None:
    for seen in views_with_a_quorum("RDCL12"):
        deleted = [name for name, pod in seen.pods.items() if pod.deadline]
        running = seen.answering - {name for name in deleted if not rules.reason_to_stay(seen, name)}
        if seen.replicas >= 3 or sum(not each.is_learner for each in seen.members) >= 3:
            assert stands(seen, running), seen
            assert stands(seen, running, without=rules.next_to_remove(seen)), seen


def test_a_shrinking_cluster_never_waits_for_a_pod_that_will_not_return() -> None:
    for seen in views_with_a_quorum("RD12"):
        wanted = {str(ordinal) for ordinal in range(seen.replicas)}
        if len(seen.members) > seen.replicas and wanted <= seen.answering:
            remaining = {name: pod for name, pod in seen.pods.items() if name in seen.answering}
            for each in (seen, seen._replace(pods=remaining)):
                deleted = [name for name, pod in each.pods.items() if pod.deadline]
                may_stop = any(not rules.reason_to_stay(each, name) for name in deleted)
                assert may_stop or rules.next_to_remove(each), each


@pytest.mark.parametrize(
    ("states", "replicas", "stopping"),
    [
        ("RR1", 3, "2"),
        ("DRRR1", 5, "4"),
        ("211", 3, "1"),
        ("11111", 5, "01"),
        ("R1", 2, "1"),
        ("R1L", 3, ""),
        ("111", 1, "0"),
    ],
)
def test_a_member_that_can_be_spared_stops(states: str, replicas: int, stopping: str) -> None:
    seen = view(states, replicas)
    deleted = [name for name, pod in seen.pods.items() if pod.deadline]
    assert [name for name in deleted if not rules.reason_to_stay(seen, name)] == list(stopping)


@pytest.mark.parametrize(
    ("states", "replicas", "removed"),
    [
        ("R1D", 1, 2),
        ("DRR11", 3, 3),
        ("D11", 1, None),
        ("111", 0, None),
        ("RRRL", 3, 3),
        ("1D1", 1, 1),
        ("RR1DD", 3, 3),
        ("RR1CC", 3, None),
        ("RDD", 1, None),
    ],
)
def test_which_member_is_removed(states: str, replicas: int, removed: int | None) -> None:
    assert getattr(rules.next_to_remove(view(states, replicas)), "id", None) == removed


def test_new_settings_are_tried_on_one_pod_that_is_down() -> None:
    assert rules.next_to_update(view("DDRR1", 5)) == "0"
    assert rules.next_to_update(view("DDRR1", 5, updated="0")) is None
    assert rules.next_to_update(view("RR1", 3)) is None


def test_data_is_given_up_only_if_a_quorum_answers_and_nobody_lists_its_member() -> None:
    three, four = view("RRR", 3).members, view("RRRR", 4).members
    assert rules.is_removed("3", {"0": three, "1": three})
    for lists in ({}, {"0": three}, {"0": three, "1": three, "2": four}):
        assert not rules.is_removed("3", lists)


def test_a_member_is_added_only_if_no_peer_lists_it_or_another_pod_that_joins() -> None:
    two, three, joining = (view(states, 4).members for states in ("RR", "RRR", "RRL"))
    assert rules.may_be_added("2", {"0": two, "1": two})
    assert not rules.may_be_added("2", {"0": two, "1": three})
    assert not rules.may_be_added("2", {})
    assert not rules.may_be_added("3", {"0": joining})
    assert rules.may_be_added("3", {"0": [*two, joining[2]._replace(ordinal=None)]}), "a replica may stay"
