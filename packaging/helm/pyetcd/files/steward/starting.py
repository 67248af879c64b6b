"""Prepares a member's start: whether it founds or joins, and who its peers are.

A release founds one cluster. Each pod without data enters itself in the record. When all have, their number
is fixed there as `founders`, so a change of the replicas cannot split them. Once the record says `served`,
pods only join.
"""

import os
import time
from collections.abc import Collection
from glob import glob
from pathlib import Path

import kubernetes
import members
import rules
from kubernetes import POD, SET
from log import logging_failure, say

ASK_SECONDS = 1.0
DATA = Path(os.environ["ETCD_DATA_DIR"])
LOG = Path(os.environ.get("ETCD_WAL_DIR") or DATA / "member/wal")


def prepare() -> dict[str, str]:
    """Return the variables that replace the chart's."""
    while os.environ.get("STEWARD_MAY_FOUND") == "true" and not has_data():
        with logging_failure("find out whether to found a cluster"):
            if (founders := _founders()) is not None:
                if POD not in founders:
                    break
                return {"ETCD_INITIAL_CLUSTER_STATE": "new", "ETCD_INITIAL_CLUSTER": _flag(founders)}
        time.sleep(ASK_SECONDS)
    with logging_failure("look for the other pods"):
        owner = kubernetes.stateful_set()
        pods = {*_names(owner.replicas), *kubernetes.pods(owner)}
        if has_data() and rules.is_removed(POD, members.lists(members.urls_of(pods - {POD}))):
            _move_aside()
        return {"ETCD_INITIAL_CLUSTER": _flag(pods)}
    return {}


def _founders() -> list[str] | None:
    """Return the pods that may found the cluster, or None if that is still open."""
    is_running = bool(members.lists(dict(_given())))  # asked first, because a founder may start meanwhile
    try:
        entries, version = kubernetes.record()
    except OSError:
        if is_running:
            return []
        raise
    if "founders" in entries and "served" not in entries:
        return _names(int(entries["founders"]))
    if "served" in entries or is_running:
        say("this pod has no data, and can only join, because the release already has a cluster", "info")
        return []
    pods = _names(kubernetes.stateful_set().replicas)
    if POD not in entries:
        kubernetes.add_to_record({POD: "began without data"})
    elif missing := [each for each in pods if each not in entries]:
        say(f"waiting for {', '.join(missing)}, because only all pods together found a cluster", "info")
    elif pods[:1] == [POD]:
        kubernetes.add_to_record({"founders": str(len(pods))}, version)
    return None


def has_data() -> bool:
    return bool(glob("*.wal", root_dir=LOG))


def _move_aside() -> None:
    """Delete nothing, because the peers may be another cluster, and this the last copy of the data.

    Both folders may be mount points. The log goes last, so the next start finishes an interrupted move.
    """
    suffix = f".aside-{time.time_ns()}"  # a member overlooks such names
    for path in (DATA / "seen-cluster", DATA / "member", *LOG.glob("*.broken"), *LOG.glob("*.wal")):
        if path.exists():
            path.rename(f"{path}{suffix}")
    say(f"moved the data to {DATA}/member{suffix}, because the cluster does not list its member")


def _names(count: int) -> list[str]:
    return [f"{SET}-{ordinal}" for ordinal in range(count)]


def _given() -> list[tuple[str, str]]:
    return [each.partition("=")[::2] for each in os.environ["ETCD_INITIAL_CLUSTER"].split(",")]


def _flag(pods: Collection[str]) -> str:
    """List these pods, and the peers outside the StatefulSet that the user has named."""
    kept = [(name, url) for name, url in _given() if name in pods or name.rpartition("-")[0] != SET]
    added = members.urls_of(sorted({*pods} - dict(kept).keys()))
    return ",".join(map("=".join, [*kept, *added.items()]))
