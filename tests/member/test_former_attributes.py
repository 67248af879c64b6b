"""The attributes that have moved from `Member` into its parts still answer, with a warning."""

from operator import attrgetter
from pathlib import Path

import pytest
import virtual_time
from member_seams import UnsyncedFiles
from whole_members import configured, serving

from pyetcd.former_names import MEMBER


def test_each_former_attribute_leads_to_its_new_place(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with serving(configured(tmp_path), UnsyncedFiles()) as member:
            for former, place in MEMBER.items():
                with pytest.warns(DeprecationWarning, match=place):
                    assert getattr(member, former) == attrgetter(place)(member)
            assert not hasattr(member, "nothing")

    virtual_time.run(scenario())
