"""A hook is a constructor argument, or is set where a member is built, so that a reader finds what runs.

A hook is a public attribute that is declared as a `Callable`, or whose name begins with `on_`.
"""

import ast
from pathlib import Path

SOURCE = Path(__file__).parents[1] / "src" / "pyetcd"

BUILDERS = {"member/member.py", "server/run.py"}
OF_METRICS = {"read", "rows"}  # set by the code that registers the metric
EXCEPTIONS = {
    "api/server.py": {"on_slow", "on_stream_end", "on_damage"},  # of the outbox that it builds
    "mvcc/store.py": {"on_change", "on_bulk"},  # of the writer that it builds
    "mvcc/watch/hub.py": {"on_overrun", "must_wait"},  # of the sender that it builds
    "storage/defrag.py": {"on_committed"},  # only during a defragmentation
    "member/telemetry/instruments.py": {"on_commit", "on_saved", "on_grant", "gatherers"},  # only measure
    # These parts also work without a member.
    "lease/checkpointer.py": {"on_checkpoint"},
    "lease/revoker.py": {"on_deadline"},
    "member/applying/state.py": {"before_commit"},
    "mvcc/deletion.py": {"on_forgotten"},
    "peer/port.py": {"on_request"},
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
