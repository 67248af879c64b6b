"""Only a pause of the machine lets a failed test begin again."""

from contextlib import nullcontext
from itertools import count
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from tests.support import real_time


def fail_once(monkeypatch, took, ticks):
    monkeypatch.setattr(real_time, "time", SimpleNamespace(monotonic=count(0, took).__next__))
    monkeypatch.setattr(real_time, "_ticking", lambda: nullcontext(ticks))
    return real_time.ahead_of_timer(2, Mock(side_effect=[AssertionError, "passed"]))


def test_a_failure_after_a_pause_is_repeated_with_a_warning(monkeypatch):
    with pytest.warns(UserWarning, match="pause of 3.0 s"):
        assert fail_once(monkeypatch, 3, [0, 3]) == "passed"


def test_a_delay_of_the_product_is_no_excuse(monkeypatch):
    with pytest.raises(real_time.TooLate):
        fail_once(monkeypatch, 3, [tick / 10 for tick in range(31)])


def test_a_pause_before_the_timer_began_is_no_excuse(monkeypatch):
    with pytest.raises(real_time.TooLate):
        fail_once(monkeypatch, 3, [-5, *(tick / 10 for tick in range(31))])


def test_a_failure_before_the_timer_is_no_race(monkeypatch):
    with pytest.raises(AssertionError):
        fail_once(monkeypatch, 1.5, [0, 1.5])
