"""Provides etcd's variables for `/debug/vars`, or their nearest Python equivalents."""

from __future__ import annotations

import gc
import resource
import sys
from collections.abc import Callable, Mapping

from pyetcd.config.flags import without_secrets
from pyetcd.member.member import Member


def variables(member: Member) -> Mapping[str, Callable[[], object]]:
    """Map each variable to a function that reads its current value."""
    return {
        "cmdline": lambda: without_secrets(sys.argv),
        "file_descriptor_limit": lambda: resource.getrlimit(resource.RLIMIT_NOFILE)[0],
        "memstats": _memory,
        "pyetcd_learners_max": lambda: member.config.max_learners,
        "raft.status": lambda: _raft(member),
    }


def _memory() -> Mapping[str, object]:
    """Return the fields of Go's MemStats that have a Python counterpart."""
    collections = sum(generation["collections"] for generation in gc.get_stats())
    return {
        "Sys": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss << 10,
        "HeapObjects": sys.getallocatedblocks(),
        "NumGC": collections,
        "EnableGC": gc.isenabled(),
    }


def _raft(member: Member) -> Mapping[str, object]:
    status = member.consensus.node.status()
    return {
        "id": f"{status.id:x}",
        "term": status.hard_state.term,
        "vote": f"{status.hard_state.vote:x}",
        "commit": status.hard_state.commit,
        "lead": f"{status.soft_state.lead:x}",
        "raftState": status.soft_state.role.name,
        "applied": status.applied,
        "progress": {
            f"{id:x}": {"match": each.match, "next": each.next, "state": each.state.name}
            for id, each in status.progress.items()
        },
        "leadtransferee": f"{status.transferee:x}",
    }
