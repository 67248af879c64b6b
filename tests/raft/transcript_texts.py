"""What etcd-raft's transcripts need and no member does: their texts, and a fixed election timeout."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pyetcd.raft import codec
from pyetcd.raft.changes import AnyConfChange, ConfChangeType
from pyetcd.raft.describe import describe_conf_state, quote
from pyetcd.raft.errors import InvalidMessage
from pyetcd.raft.node import Node
from pyetcd.raft.ready import Ready
from pyetcd.raft.types import (
    APPEND_THREAD,
    APPLY_THREAD,
    NONE,
    Entry,
    EntryType,
    HardState,
    Message,
    ReadState,
    Snapshot,
    SoftState,
)

Formatter = Callable[[bytes], str]


_LETTER = {
    ConfChangeType.ConfChangeAddNode: "v",
    ConfChangeType.ConfChangeAddLearnerNode: "l",
    ConfChangeType.ConfChangeRemoveNode: "r",
    ConfChangeType.ConfChangeUpdateNode: "u",
}


def describe_hard_state(state: HardState) -> str:
    vote = f" Vote:{state.vote}" if state.vote else ""
    return f"Term:{state.term}{vote} Commit:{state.commit}"


def describe_soft_state(state: SoftState) -> str:
    return f"Lead:{state.lead} State:{state.role.name}"


def describe_snapshot(snapshot: Snapshot) -> str:
    members = describe_conf_state(snapshot.metadata.conf_state)
    return f"Index:{snapshot.index} Term:{snapshot.term} ConfState:{members}"


def describe_read_states(states: Sequence[ReadState]) -> str:
    shown = (f"{{{s.index} [{' '.join(map(str, s.context))}]}}" for s in states)
    return f"[{' '.join(shown)}]"


def describe_changes(change: AnyConfChange) -> str:
    """Return the short form, such as `v1 l2 r3`."""
    return " ".join(f"{_LETTER[c.type]}{c.node_id}" for c in change.as_v2().changes)


def describe_entry(entry: Entry, formatter: Formatter = quote) -> str:
    if entry.type == EntryType.EntryNormal:
        shown = formatter(entry.data)
    else:
        try:
            shown = describe_changes(codec.conf_change_of(entry))
        except InvalidMessage as error:
            shown = str(error)
    head = f"{entry.term}/{entry.index} {EntryType(entry.type).name}"
    return f"{head} {shown}" if shown else head


def describe_entries(entries: Sequence[Entry], formatter: Formatter = quote) -> str:
    """One line each, ended by a newline."""
    return "".join(f"{describe_entry(e, formatter)}\n" for e in entries)


def describe_target(id: int) -> str:
    names = {NONE: "None", APPEND_THREAD: "AppendThread", APPLY_THREAD: "ApplyThread"}
    return names.get(id, f"{id:x}")


def describe_message(message: Message, formatter: Formatter = quote, indent: str = "") -> str:
    parts = [
        f"{indent}{describe_target(message.from_)}->{describe_target(message.to)} {message.type.name} "
        f"Term:{message.term} Log:{message.log_term}/{message.index}"
    ]
    if message.reject:
        parts.append(f" Rejected (Hint: {message.reject_hint})")
    if message.commit:
        parts.append(f" Commit:{message.commit}")
    if message.vote:
        parts.append(f" Vote:{message.vote}")
    if len(message.entries) == 1:
        parts.append(f" Entries:[{describe_entry(message.entries[0], formatter)}]")
    elif message.entries:
        lines = "".join(f"\n{indent}  {describe_entry(e, formatter)}" for e in message.entries)
        parts.append(f" Entries:[{lines}\n{indent}]")
    if message.snapshot is not None and message.snapshot.index:
        parts.append(f"\n{indent}  Snapshot: {describe_snapshot(message.snapshot)}")
    if message.responses:
        lines = "".join("\n" + describe_message(r, formatter, indent + "  ") for r in message.responses)
        parts.append(f" Responses:[{lines}\n{indent}]")
    return "".join(parts)


def describe_ready(ready: Ready, formatter: Formatter = quote) -> str:
    lines = []
    if ready.soft_state is not None:
        lines.append(f"{describe_soft_state(ready.soft_state)}\n")
    if ready.hard_state:
        lines.append(f"HardState {describe_hard_state(ready.hard_state)}\n")
    if ready.read_states:
        lines.append(f"ReadStates {describe_read_states(ready.read_states)}\n")
    if ready.entries:
        lines.append(f"Entries:\n{describe_entries(ready.entries, formatter)}")
    if ready.snapshot is not None:
        lines.append(f"Snapshot {describe_snapshot(ready.snapshot)}\n")
    if ready.committed:
        lines.append(f"CommittedEntries:\n{describe_entries(ready.committed, formatter)}")
    if ready.messages:
        lines.append("Messages:\n")
        lines += [f"{describe_message(m, formatter)}\n" for m in ready.messages]
    if not lines:
        return "<empty Ready>"
    return f"Ready MustSync={str(ready.must_sync).lower()}:\n{''.join(lines)}"


def set_timeout(node: Node, ticks: int) -> None:
    """Override the randomized election timeout until the role or term changes."""
    node._raft.randomized_timeout = ticks
