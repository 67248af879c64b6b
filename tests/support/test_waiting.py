"""A wait ends with its condition, and fails without it."""

import asyncio

import pytest

from tests.support.waiting import until, until_async


def test_a_wait_returns_the_first_true_result():
    results = iter([None, [], "first", "second"])
    assert until(lambda: next(results)) == "first"


def test_a_wait_that_times_out_says_what_it_expected():
    with pytest.raises(AssertionError, match="not within 0 s: a leader\nthe log"):
        until(lambda: False, "a leader", 0, details=lambda: "the log")


def test_a_wait_on_a_loop_times_out():
    with pytest.raises(TimeoutError):
        asyncio.run(until_async(lambda: False, seconds=0))
