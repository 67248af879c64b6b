"""Defects in the continuous archive."""

from tests.simulator.defects.defect import defect

ONCE_THERE = (
    defect(
        "entries that a member fetches late are archived with the time of that",
        ("server/archive/backlog.py", "return self._current_at", "return self._unix_seconds()"),
        schedule="archive_of_a_follower_that_lags_a_little",
    ),
    defect(
        "a leader that was replaced archives the times of its own commits",
        ("server/archive/backlog.py", "self._backlog.doubt_since(self._term_confirmed_at)", "pass"),
        schedule="archive_of_a_leader_that_was_replaced_in_a_pause",
    ),
    defect(
        "a member whose log begins after the archive's end starts a second timeline",
        ("server/archive/archiver.py", "return next(iter(older), None)", "return None"),
        schedule="archive_of_a_healed_member",
    ),
    defect(
        "a moment of throttling discards a base",
        (
            "server/archive/bases.py",
            'await outlast(partial(aside, write), status, "base")',
            "await aside(write)",
        ),
        schedule="archive_whose_base_is_throttled",
    ),
    defect(
        "a write whose answer was lost conflicts with its own object",
        ("server/archive/objects.py", 'if stored == b"".join(parts):', "if False:"),
        schedule="archive_whose_answers_are_lost",
    ),
)

IMAGINED = (
    defect(
        "a restore keeps the entry that has shown where its revision ends",
        ("server/archive/replay.py", "self._backend.pause_commits()", "pass"),
        schedule="archive_of_a_killed_member",
    ),
    defect(
        "entries from before a restart are archived with nothing to check them by",
        ("member/applying/outcomes.py", "self._by_index[entry.index] = self._start_summary", "pass"),
        schedule="archive_of_a_killed_member",
    ),
)

DEFECTS = (*ONCE_THERE, *IMAGINED)
