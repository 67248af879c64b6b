"""A member stays within the formula of docs/limits.md, beside clients that would take several times as much.

Where the tests may make a cgroup, the kernel enforces the limit too.
"""

import runpy
from contextlib import ExitStack, suppress

import pytest

from tests.clusters.programs import OURS
from tests.crowd.plan import Plan
from tests.crowd.running import run
from tests.go_programs import REPOSITORY

BUDGET_MIB = 64
CONNECTIONS = 300
LIMIT_MIB = 256 + BUDGET_MIB * 3 // 2 + CONNECTIONS // 2


@pytest.mark.parametrize(("seed", "role"), [(23, "put-burst"), (16, "list-burst")])
def test_a_member_serves_a_crowd_under_the_documented_limit(seed, role, tmp_path):
    plan = Plan(seed, members=1, lanes=3, budget_mib=BUDGET_MIB, load_mib=512)
    limited = runpy.run_path(str(REPOSITORY / "bench" / "memory_limit.py"))["limited"]
    with ExitStack() as stack:
        before = []
        with suppress(SystemExit, OSError):
            before = stack.enter_context(limited(LIMIT_MIB << 20))
        found = run(plan, OURS, tmp_path / "ours", before=before)
    assert role in found.roles, "choose the seed anew"
    errors = {call.error: name for name, call in found.calls.items() if call.error and not call.is_excused}
    assert found.is_clean, str(errors)
    assert found.peaks_mib[0] < LIMIT_MIB
