"""Cached passwords expire, hold for one auth revision, and are not stored in plain text."""

from __future__ import annotations

import pickle
import random

import pytest

from pyetcd.store.auth import remembered
from pyetcd.store.auth.remembered import ENTRIES_MAX, Remembered
from tests.support.clock import Clock


@pytest.fixture
def clock() -> Clock:
    return Clock(100.0)


@pytest.fixture
def memory(clock: Clock) -> Remembered:
    return Remembered(5.0, clock, clock.call_later, random.Random(1))


def test_a_verified_password_is_cached_until_it_expires(memory: Remembered, clock: Clock) -> None:
    assert not memory.has(1, "a", "secret")
    memory.note(1, "a", "secret")
    assert memory.has(1, "a", "secret")
    assert not memory.has(1, "a", "Secret")
    assert not memory.has(1, "b", "secret")
    clock.advance(4.9)
    assert memory.has(1, "a", "secret")
    clock.advance(0.1)
    assert not memory.has(1, "a", "secret")


def test_nothing_stays_in_memory_after_its_time(memory: Remembered, clock: Clock) -> None:
    memory.note(1, "a", "secret")
    clock.advance(3.0)
    memory.note(1, "b", "secret")
    clock.advance(2.0)
    assert len(memory) == 1
    clock.advance(5.0)
    assert len(memory) == 0
    assert clock.live_timers == 0


@pytest.mark.parametrize("other", [0, 2])
def test_another_auth_revision_forgets_everything(memory: Remembered, other: int) -> None:
    memory.note(1, "a", "secret")
    assert not memory.has(other, "b", "")
    assert len(memory) == 0
    assert not memory.has(1, "a", "secret")


def test_the_cache_does_not_confuse_the_boundary_between_name_and_password(memory: Remembered) -> None:
    memory.note(1, "ab", "cd")
    memory.note(1, "a", "x")
    assert not memory.has(1, "a", "bcd")


def test_the_cache_is_bounded_and_evicts_the_oldest_entry(
    memory: Remembered, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert ENTRIES_MAX >= 1000
    monkeypatch.setattr(remembered, "ENTRIES_MAX", 3)
    for name in "abcd":
        memory.note(1, name, "p")
    assert [memory.has(1, name, "p") for name in "abcd"] == [False, True, True, True]


def test_the_cache_holds_no_plaintext_and_equal_passwords_get_different_digests(memory: Remembered) -> None:
    memory.note(1, "a", "secret-one")
    memory.note(1, "b", "secret-one")
    kept = memory.__dict__["_known"]
    assert b"secret-one" not in pickle.dumps(kept)
    assert kept["a"][1] != kept["b"][1]
