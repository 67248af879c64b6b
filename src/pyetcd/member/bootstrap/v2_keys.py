"""Finds users' v2 keys in a directory of etcd 3.5 or older. The next `.snap` file would drop them."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

from pyetcd.base import logs
from pyetcd.member.applying.old_entries import v2_request
from pyetcd.member.bootstrap.checks import CannotOpen
from pyetcd.member.bootstrap.invariants import commit_of
from pyetcd.proto.splice import VARINT, fields
from pyetcd.store.cluster.datadir import DataDir
from pyetcd.store.storage.files import Files
from pyetcd.store.storage.schema import BucketReader, storage_version
from pyetcd.store.storage.snap import Snapshots
from pyetcd.store.storage.wal import EntryLike, Replay

USER_KEYS: Final = "/1/"  # the v2 store keeps etcd's own records below /0/
NAMED_KEYS_MAX: Final = 10
FOUND: Final = "detected disallowed custom content in v2store"
REMEDY: Final = (
    "Read them with etcd 3.5 if you need them. Then start with --v2-deprecation=write-only-drop-data"
)
_DIRECTORY, _PREVIOUS_VALUE, _PREVIOUS_INDEX, _RECURSIVE = 5, 6, 7, 12  # fields of a v2 request

_log = logs.get("etcdserver")


def has_v2_store(backend: BucketReader) -> bool:
    return (storage_version(backend) or (0, 0)) < (3, 6)


def v2_keys[E: EntryLike](files: Files, data_dir: DataDir, replay: Replay[E]) -> list[str]:
    """Return the v2 keys that the last `.snap` file and the entries after it leave."""
    snapshot = Snapshots(files, data_dir.snap).load()
    paths = _paths(b"" if snapshot is None else snapshot.data, replay.entries, commit_of(replay))
    return sorted(path.removeprefix(USER_KEYS[:-1]) for path in paths)


def check_v2_keys(keys: list[str], *, may_drop: bool) -> None:
    """Raise CannotOpen if there are `keys` that must not be dropped."""
    named = keys[:NAMED_KEYS_MAX]
    if keys and not may_drop:
        raise CannotOpen(
            f"{FOUND}: etcd 3.7 has no v2 API, and would drop {len(keys)} v2 keys, such as "
            f"{', '.join(map(logs.quote, named))}. {REMEDY}"
        )
    if keys:
        _log.warn(f"{FOUND}; its keys are not served and will be dropped", {"keys": named})


def _paths(snapshot: bytes, entries: Iterable[EntryLike], commit: int) -> set[str]:
    """Return the keys that may exist. A deletion counts only if it is committed, and has no condition."""
    paths: set[str] = set()
    with suppress(ValueError, LookupError, TypeError):
        paths.update(_stored(json.loads(snapshot)["Root"]["Children"]["1"]))
    for entry in entries:
        request = None if entry.type else v2_request(entry.data)
        if request is None or not request.path.startswith(USER_KEYS):
            continue
        given = {number for number, kind, a, b in fields(entry.data) if (a if kind == VARINT else b - a)}
        if request.method == "POST":  # the store chooses the name
            paths.add(f"{request.path}/{entry.index}")
        elif request.method == "PUT" and _DIRECTORY not in given:
            paths.add(request.path)
        elif (
            request.method == "DELETE"
            and entry.index <= commit
            and not given & {_PREVIOUS_VALUE, _PREVIOUS_INDEX}
        ):
            paths.discard(request.path)
            if _RECURSIVE in given:
                paths = {path for path in paths if not path.startswith(f"{request.path}/")}
    return paths


def _stored(node: Mapping[str, Any]) -> Iterator[str]:
    """Yield the keys at and below a node of the v2 store. Only a directory has a mapping of children."""
    if node["Children"] is None:
        yield node["Path"]
    else:
        for child in node["Children"].values():
            yield from _stored(child)
