"""Encodes and reads the membership in the format of etcd's former v2 store, which raft snapshots still carry.

etcd 3.7 writes this into every `.snap` file and snapshot message, but never reads it. Older members and tools
do, so it is written in full: the tree of nodes, the events that built it (in a ring of 1,000), and the
operation counts. Members are sorted by ID, whereas Go writes them in map order.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from functools import lru_cache

from pyetcd.store.cluster.gojson import fields, string
from pyetcd.store.cluster.members import Member, attributes_json, from_fields, raft_attributes_json
from pyetcd.store.cluster.versions import Version

_RING = 1000
_NEVER = '"0001-01-01T00:00:00Z"'


class _Node:
    """A directory, or a file if it has a `value`."""

    def __init__(self, path: str, index: int, value: str | None = None) -> None:
        self.path = path
        self.index = index
        self.value = value
        self.children: dict[str, _Node] = {}

    def text(self) -> str:
        children = "null"
        if self.value is None:
            children = fields((name, self.children[name].text()) for name in sorted(self.children))
        return fields(
            [
                ("Path", string(self.path)),
                ("CreatedIndex", str(self.index)),
                ("ModifiedIndex", str(self.index)),
                ("ExpireTime", _NEVER),
                ("Value", string(self.value or "")),
                ("Children", children),
            ]
        )


class _Store:
    """The store while it is being filled."""

    def __init__(self) -> None:
        self.root = _Node("/", 0)
        self.index = 0
        self.events: list[str] = []
        self.counts = {"create": 0, "set": 0}
        for name in ("0", "1"):
            self.root.children[name] = _Node(f"/{name}", 0)

    def put(self, action: str, path: str, value: str) -> None:
        self.index += 1
        self.counts[action] += 1
        node = self.root
        names = path.split("/")[1:]
        for depth, name in enumerate(names[:-1], 2):
            node = node.children.setdefault(name, _Node("/".join(["", *names[: depth - 1]]), self.index))
        node.children[names[-1]] = _Node(path, self.index, value)
        about = [
            ("key", string(path)),
            ("value", string(value)),
            ("modifiedIndex", str(self.index)),
            ("createdIndex", str(self.index)),
        ]
        self.events.append(fields([("action", string(action)), ("node", fields(about))]))

    def text(self) -> str:
        ring = self.events[-_RING:] + ["null"] * (_RING - len(self.events))
        queue = fields(
            [
                ("Events", f"[{','.join(ring)}]"),
                ("Size", str(min(len(self.events), _RING))),
                ("Front", "0"),
                ("Back", str(len(self.events) % _RING)),
                ("Capacity", str(_RING)),
            ]
        )
        first = max(len(self.events) - _RING, 0) + 1 if self.events else 0
        history = fields([("Queue", queue), ("StartIndex", str(first)), ("LastIndex", str(self.index))])
        return fields(
            [
                ("Root", self.root.text()),
                ("WatcherHub", fields([("EventHistory", history)])),
                ("CurrentIndex", str(self.index)),
                ("Stats", self._stats()),
                ("CurrentVersion", "2"),
            ]
        )

    def _stats(self) -> str:
        # One failed get: before it fills the store, etcd looks whether members are in it already.
        known = {"getsFail": 1, "setsSuccess": self.counts["set"], "createSuccess": self.counts["create"]}
        names = ["getsSuccess", "getsFail"]
        for action in ("sets", "delete", "update", "create", "compareAndSwap", "compareAndDelete"):
            names += [f"{action}Success", f"{action}Fail"]
        return fields((name, str(known.get(name, 0))) for name in [*names, "expireCount", "watchers"])


def membership_json(members: Iterable[Member], removed: Iterable[int], version: Version | None) -> bytes:
    """The data of a raft snapshot."""
    puts: list[tuple[str, str, str]] = []
    for member in sorted(members, key=lambda member: member.id):
        path = f"/0/members/{member.hex_id}"
        puts.append(("create", f"{path}/raftAttributes", raft_attributes_json(member)))
        if member.client_urls:
            puts.append(("set", f"{path}/attributes", attributes_json(member)))
    puts += [("create", f"/0/removed_members/{id:x}", "") for id in sorted(removed)]
    if version is not None:
        puts.append(("set", "/0/version", str(version)))
    return _encoded(tuple(puts))


def read_membership(data: bytes) -> tuple[list[Member], list[int]] | None:
    """Return the members and the removed IDs in a raft snapshot's data, or None if it lists no member."""
    try:
        own = json.loads(data)["Root"]["Children"]["0"]["Children"]
        members = []
        for id, node in own["members"]["Children"].items():
            found = json.loads(node["Children"]["raftAttributes"]["Value"])
            if "attributes" in node["Children"]:
                found |= json.loads(node["Children"]["attributes"]["Value"])
            members.append(from_fields({**found, "id": int(id, 16)})[0])
        removed = [int(id, 16) for id in own.get("removed_members", {}).get("Children") or ()]
    except ValueError, LookupError, TypeError, AttributeError:
        return None
    return (members, removed) if members else None


@lru_cache(maxsize=2)  # the membership rarely changes between two snapshots
def _encoded(puts: tuple[tuple[str, str, str], ...]) -> bytes:
    store = _Store()
    for action, path, value in puts:
        store.put(action, path, value)
    return store.text().encode()
