"""A refusal keeps the time of its beginning, and ends with its cause or when no write meets it."""

from pyetcd.server.autopilot.refusals import QUIET_SECONDS, Refusals


def test_a_refusal_ends_with_its_cause_or_after_a_quiet_time() -> None:
    now, is_full = 10.0, True
    refusals = Refusals(lambda: now)
    refusals.note("space", "a", lambda: True)
    now = 20.0
    refusals.note("space", "a", lambda: True)
    refusals.note("space", "b", lambda: is_full)
    assert refusals.current() == {("a", "space"): 10.0, ("b", "space"): 20.0}
    now, is_full = 20.0 + QUIET_SECONDS, False
    assert refusals.current() == {("a", "space"): 10.0}
    now += 1
    assert not refusals.current()
