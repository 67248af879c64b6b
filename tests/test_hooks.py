"""A hook is a constructor argument, or is set where a member is built, so that a reader finds what runs.

A hook is a public attribute that is declared as a `Callable`, or whose name begins with `on_`.
"""

import ast
from pathlib import Path

SOURCE = Path(__file__).parents[1] / "src" / "pyetcd"

BUILDERS = {"member/_assembly/building.py", "member/member.py", "server/run.py"}
OF_METRICS = {"read", "rows"}  # set by the code that registers the metric
EXCEPTIONS = {
    "storage/defrag.py": {"on_committed"},  # subscribes only during a defragmentation
    # A builder calls this method, which passes the hook on to a private part.
    "api/server.py": {"on_damage"},  # `report_to_autopilot`
    "mvcc/store.py": {"on_change", "on_bulk", "on_put"},  # `watch`, `watch_puts`
    # A released constructor subscribes to the part that it is given. Without that, its callers would lose:
    "lease/checkpointer.py": {"on_checkpoint"},  # checkpoints
    "lease/revoker.py": {"on_deadline"},  # the expiry of leases
    "member/applying/state.py": {"before_commit"},  # the applied index in each commit
    "member/instruments.py": {"gatherers"},  # the samples of histograms
    "mvcc/deletion.py": {"on_forgotten"},  # freeing memory in slices
    "mvcc/watch/hub.py": {"screen"},  # reviews of rights
    "peer/port.py": {"on_request"},  # all requests of peers
}


def test_hooks_are_set_only_where_a_member_is_built() -> None:
    hooks = {"admit"}  # its type has an alias
    assigned: dict[str, set[str]] = {}
    for path in SOURCE.rglob("*.py"):
        own, foreign = set(), set()
        for node in ast.walk(ast.parse(path.read_text())):
            match node:
                case ast.AnnAssign(ast.Attribute(attr=name), kind) if "Callable" in ast.unparse(kind):
                    hooks.add(name)
                case ast.Attribute(owner, name, ast.Store()):
                    (own if ast.unparse(owner) == "self" else foreign).add(name)
        hooks |= {name for name in foreign if name.startswith("on_")}
        assigned[path.relative_to(SOURCE).as_posix()] = foreign - own - OF_METRICS
    late = {file: names & hooks for file, names in assigned.items() if names & hooks and file not in BUILDERS}
    assert late == EXCEPTIONS
