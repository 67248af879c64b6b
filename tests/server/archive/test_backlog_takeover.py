"""A member continues after one that applied the last archived entry much later than it did itself."""

import pytest

from pyetcd.raft import Entry, MemoryStorage
from pyetcd.server.archive.backlog import Backlog
from pyetcd.server.archive.batches import Moment


@pytest.mark.parametrize(
    ("applied_at", "periods"),
    [
        ([10, 11, 12, 25], [(11, 20), (12, 20), (25, 25)]),
        ([10, 5, 6], [(5, 5), (6, 6)]),  # its own clock was set back, which must show
    ],
)
def test_batch_times_before_the_tip_become_uncertain_after_a_takeover(applied_at, periods):
    log = MemoryStorage()
    backlog, archived = Backlog(log, 1 << 20, lambda entries: [0] * len(entries)), Moment(1, 1, 20_000)
    for index, unix in enumerate(applied_at, 1):
        log.append([Entry(term=1, index=index, type=0, data=b"put")])
        backlog.note(index, index, unix)
    backlog.record()
    backlog.postpone(archived)
    batches = backlog.next_segment(archived)
    assert [(each.earliest_ms / 1000, each.unix_ms / 1000) for each in batches] == periods
