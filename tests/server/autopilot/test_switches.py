"""Each `--auto-*` flag starts its own part of the autopilot, and no other."""

import asyncio
import random
import time
from pathlib import Path
from unittest import mock

import pytest

from pyetcd.server.autopilot.logbook import Action
from pyetcd.server.autopilot.pilot import Autopilot
from tests.member import virtual_time
from tests.member.member_seams import UnsyncedFiles
from tests.member.whole_members import configured, serving

LOOPS = {
    "auto_defrag": "defragmenting",
    "auto_disarm": "Disarming.for_ever",
    "auto_promote_learners": "promote_learners",
}


@pytest.mark.parametrize("flag", LOOPS)
def test_a_flag_without_the_autopilot_starts_one_task_and_records_no_action(
    tmp_path: Path, flag: str
) -> None:
    async def scenario() -> None:
        config, files, registry = configured(tmp_path, **{flag: True}), UnsyncedFiles(), mock.Mock()
        async with serving(config, files) as member:
            pilot, before = Autopilot(config, files, time.time, random.Random(1)), asyncio.all_tasks()
            pilot.export(registry)
            pilot.start(member, mock.Mock(), mock.Mock())
            assert [task.get_coro().__qualname__ for task in asyncio.all_tasks() - before] == [LOOPS[flag]]
            for action in Action:
                pilot.logbook.note(action, "done")
            assert not pilot.logbook.actions()
            assert not registry.mock_calls
            status, _, text = await pilot.handle(mock.Mock(), mock.Mock())
            assert (status, text) == (412, b"the autopilot does not run")

    virtual_time.run(scenario())
