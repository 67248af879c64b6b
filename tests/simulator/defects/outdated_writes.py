"""Defects in how a member repeats a write that a change of users or roles has outdated."""

from tests.simulator.defects.defect import defect

SOURCE = "member/client_requests/outdated_writes.py"

DEFECTS = (
    defect(
        "outdated writes: each copy is outdated by the next change",
        ("server/api/services/auth.py", "await asyncio.sleep(seconds)", "pass"),
        schedule="changes_without_a_pause_fail_no_write",
    ),
    defect(
        "outdated writes: a later write passes one that will be repeated",
        (SOURCE, "if line is None or waiter is None or", "if True or"),
        schedule="a_later_write_waits_for_an_outdated_one",
    ),
    defect(
        "outdated writes: one is repeated behind a later write",
        (SOURCE, "overtaken.may_repeat = False", "pass"),
        schedule="an_outdated_write_that_is_overtaken_is_refused",
    ),
    defect(
        "outdated writes: one is repeated for a token that has ended",
        (
            SOURCE,
            "caller = self._identity.caller(meta)",
            "caller = type(waiter.caller)(waiter.caller.name, self._auth.revision)",
        ),
        (SOURCE, "caller = self._identity.caller(waiter.meta)", "caller = None"),
        schedule="an_outdated_write_fails_like_a_new_one",
    ),
    defect(
        "outdated writes: a member that was cut off repeats one",
        ("member/assembly/reacting.py", "self.outdated_writes.stop_repeating()", "pass"),
        schedule="an_outdated_write_whose_cancellation_is_cut_off_overwrites_nothing",
    ),
)
