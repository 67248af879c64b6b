"""The older revisions of a key, and which of them a reader of any revision sees."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from pyetcd.store.mvcc.past import Past, first, latest, push
from tests.store.mvcc.mvcc_pair import revisions_of

REVISIONS = st.integers(0, (1 << 90) - 1)
ANY = st.integers(-(1 << 90), (1 << 90) - 1)  # a client may ask for what never was


@given(st.sets(REVISIONS, min_size=1, max_size=20).map(sorted), ANY)
def test_a_reader_sees_the_latest_up_to_its_revision(revisions: list[int], bound: int) -> None:
    history: dict[bytes, Past] = {}
    for revision in revisions:
        push(history, b"k", revision)
    past = history[b"k"]
    assert revisions_of(past) == revisions
    assert first(past) == revisions[0]
    assert latest(past, bound) == max((each for each in revisions if each <= bound), default=0)
