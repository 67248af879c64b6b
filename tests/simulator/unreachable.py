"""What cannot run in a simulated member, and why. `make simulate-coverage` leaves it out of its second share.

An entry belongs here only if no load, fault or setting of the simulator could get there. The report complains
about an entry that no longer fits the source, and about one that did run.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

SOURCE = Path(__file__).parents[2] / "src" / "pyetcd"


@dataclass(frozen=True, slots=True)
class Unreachable:
    """A module, a function or class in it (`Store.put`), or the statements there that begin with the line
    `text`, without its indentation.

    A statement that never "runs" takes the rest of its block with it. The condition of an `if`, `elif`,
    `while` or `case` may instead be never "true" or never "false". A `for` is "true" when it has an item.
    """

    module: str  # below src/pyetcd
    reason: str
    function: str = ""
    text: str = ""
    never: Literal["runs", "true", "false"] = "runs"


def _functions(module: str, reason: str, *names: str) -> list[Unreachable]:
    return [Unreachable(module, reason, name) for name in names or ("",)]


def _never_true(module: str, reason: str, *conditions: str) -> list[Unreachable]:
    return [Unreachable(module, reason, text=text, never="true") for text in conditions]


def _never_false(module: str, reason: str, *conditions: str) -> list[Unreachable]:
    return [Unreachable(module, reason, text=text, never="false") for text in conditions]


def _broken_invariants() -> Iterator[Unreachable]:
    for file in (*sorted(SOURCE.glob("raft/*.py")), SOURCE / "member/applying/configuration.py"):
        for line in dict.fromkeys(map(str.strip, file.read_text().splitlines())):
            if line.startswith("raise InvariantBroken"):
                yield Unreachable(str(file.relative_to(SOURCE)), BUG, text=line)


BUG = "only a bug gets there, and the run would fail"
JOINT = "members refuse joint changes, as etcd proposes none"
LIBRARY = "an option or a call of etcd-raft that the member does not use; its transcripts test it"
TRANSCRIPTS = "text for etcd-raft's transcripts and for tests"
OLD = "only etcd before 3.6 writes such data or has such a version; all simulated members are pyetcd"
GO = "only a Go member does that"
DISCOVERY = "discovery uses the system's resolver or the native gRPC client, which are not simulated"
CHECKED = "every caller in a member has ruled it out before"
FIXTURES = "only the pytest fixtures call it"
RELEASED = "kept for programs that call it; no member does"

UNREACHABLE: tuple[Unreachable, ...] = (
    *_broken_invariants(),
    *_functions("raft/confchange.py", JOINT, "enter_joint", "_enter_joint", "leave_joint"),
    *_never_true(
        "raft/confchange.py",
        JOINT,
        "if id in self.outgoing:",
        "for id in config.learners_next:",
        "if id in outgoing:",
        "if config.learners_next:",
        "if config.auto_leave:",
        "if config.voters.is_joint():",
        "if change.leaves_joint():",
        "if change.enters_joint():",
        "if outgoing:",
    ),
    *_never_false("raft/confchange.py", JOINT, "if id not in self.outgoing:", "if not outgoing:"),
    *_never_true(
        "raft/confchange.py",
        BUG,
        "if id not in progress:",
        "if id in incoming:",
        "if not progress[id].is_learner:",
        "if len(draft.incoming ^ config.voters.incoming) > 1:",
    ),
    *_never_true("raft/codec.py", JOINT, "if change is None:"),
    *_never_false("raft/codec.py", JOINT, "if isinstance(change, ConfChange):"),
    *_never_false("raft/codec.py", JOINT, "if entry.type == EntryType.EntryConfChange:"),
    Unreachable("raft/codec.py", JOINT, text="if entry.type == EntryType.EntryConfChangeV2:"),
    *_never_true(
        "raft/leader.py",
        JOINT,
        "elif config.voters.is_joint() and change.as_v2().changes:",
        "elif not config.voters.is_joint() and not change.as_v2().changes:",
    ),
    *_never_false("raft/quorum.py", JOINT, "if not self.outgoing:"),
    *_never_true("raft/tracker.py", JOINT, "if self.learners_next:"),
    *_never_true(
        "raft/step.py",
        JOINT,
        "if config.auto_leave and index >= raft.pending_conf_index and raft.role is Role.StateLeader:",
    ),
    *_functions("raft/types.py", TRANSCRIPTS, "Entry.__eq__", "HardState.__eq__", "Message.__eq__", "_same"),
    *_functions("raft/node.py", LIBRARY, "Node.advance"),
    *_never_true("raft/node.py", LIBRARY, "if not self._async:"),
    *_never_true("raft/follower.py", LIBRARY, "if raft.disable_proposal_forwarding:", "if raft.lease_reads:"),
    *_never_true("raft/membership.py", LIBRARY, "if raft.step_down_on_removal:"),
    *_never_false("raft/step.py", LIBRARY, "if raft.check_quorum:"),
    *_never_true(
        "raft/replication.py",
        LIBRARY,
        "if uncommitted and payload_bytes and uncommitted + payload_bytes > raft.max_uncommitted_bytes:",
    ),
    *_never_true(
        "raft/leader.py",
        LIBRARY,
        "if not append(raft, entries, sum(map(len, payloads))):",
        "if not number_and_append(raft, entries):",
        "if raft.gather_reads and raft.read_queue.wants_round():",
    ),
    *_never_false("raft/leader.py", LIBRARY, "if not raft.gather_reads or raft.read_queue.wants_round():"),
    *_functions("raft/reads.py", LIBRARY, "ReadQueue.wants_round"),
    *_never_true("raft/config.py", BUG, "if wrong:"),
    *_never_true("raft/start.py", BUG, "if not peers:", "if raft.log.storage.last_index():"),
    *_never_true(
        "raft/storage.py",
        CHECKED,
        "if self._snapshot.index and self._snapshot.index >= snapshot.index:",
        "if index <= self._snapshot.index:",
        "if index <= self._offset:",
    ),
    *_never_true("raft/reads.py", CHECKED, "if len(context) != 8:"),
    *_never_true("raft/validate.py", CHECKED, "if snapshot is None or not snapshot.index:"),
    *_never_true("raft/confchange.py", CHECKED, "if change.node_id == 0:"),
    *_never_true("raft/node.py", CHECKED, "if not payloads:"),
    Unreachable("store/lease/lessor.py", CHECKED, "Lessor.attach", "if found is None:", "true"),
    Unreachable("store/lease/lessor.py", OLD, "Lessor.read", "if found is not None:", "false"),
    *_never_true(
        "store/lease/lease.py", "page checksums refuse such damage first", "if lease_key(stored.ID) != key:"
    ),
    *_never_true(
        "member/replication/snapshot_in.py",
        CHECKED,
        "if message.snapshot is None or not message.snapshot.index:",
    ),
    *_functions("store/lease/lessor.py", FIXTURES, "Lessor.age"),
    *_functions("member/bootstrap/discovery.py", DISCOVERY),
    *_functions("member/bootstrap/dns_members.py", DISCOVERY),
    *_functions("member/bootstrap/joining.py", DISCOVERY, "_ask_dns", "_Joining._discover"),
    *_never_true("member/bootstrap/joining.py", DISCOVERY, "if discovers(config):"),
    *_never_false("member/bootstrap/joining.py", DISCOVERY, "if initial is not None:"),
    Unreachable("member/bootstrap/joining.py", DISCOVERY, "find_initial", "try:"),
    *_never_true(
        "member/bootstrap/initial.py", DISCOVERY, "if discovers(config):", "if config.discovery.srv:"
    ),
    *_never_true("member/bootstrap/joining.py", OLD, "if is_too_old(cluster):"),
    *_never_true("member/bootstrap/v2_keys.py", OLD, "if keys and not may_drop:", "if keys:"),
    *_functions(
        "member/bootstrap/old_members.py",
        OLD,
        "_members_from_log",
        "differences",
        "_at_marker",
        "_replay",
        "_apply_attributes",
        "_with_attributes",
        "_in_v2_store",
    ),
    *_never_true("member/bootstrap/old_members.py", OLD, "if is_old(cluster.version):"),
    Unreachable("member/bootstrap/old_members.py", OLD, text="found = differences(cluster, true)"),
    *_never_true("member/membership/version_keeper.py", OLD, "while is_too_old(self._cluster.version):"),
    *_never_true("member/bootstrap/opening.py", GO, "if invariants.shortfall(replay, applied):"),
    *_never_true("member/leasing/leader_leases.py", GO, "if ttls is None:"),
    *_never_false("member/bootstrap/opening.py", OLD, "if not lists_only_former(cluster, history):"),
)

# The modules of `member` that only configure, log or count. All others decide something.
DECIDE_NOTHING: tuple[str, ...] = (
    "member/bootstrap/config_log.py",
    "member/instruments.py",
    "member/telemetry/loop_lag.py",
    "member/telemetry/metrics.py",
    "member/telemetry/peer_metrics.py",
    "member/telemetry/raft_log.py",
    "member/telemetry/request_text.py",
    "member/telemetry/request_times.py",
    "member/telemetry/slow_requests.py",
)
