"""The times that a leader proves for the entries that it applies."""

import runpy
from pathlib import Path
from unittest.mock import Mock

from pyetcd.server.archive import backlog

# From the source, because the compiled class accepts no stand-ins.
ProvingRecorder = runpy.run_path(str(Path(backlog.__file__).with_name("backlog.py")))["ProvingRecorder"]


def test_a_new_leader_that_applies_late_dates_its_entries_in_order():
    noted, unix = Mock(size_bytes=0), Mock(return_value=20.0)
    node = Mock(is_leader=True, term=2, committed_index=5, last_index=8)
    recorder = ProvingRecorder(
        noted, node, Mock(position=Mock(term=2)), Mock(are_current=False), unix, Mock()
    )
    recorder.confirm(16.0)
    recorder.begin_turn()
    unix.return_value = 27.0
    recorder.applied(5, 5)  # committed before that turn, so it may have been acknowledged since the read
    recorder.applied(8, 8)
    assert [call.args[2:] for call in noted.note.call_args_list] == [(20.0, 16.0), (20.0, 20.0)]
