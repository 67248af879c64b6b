"""Reads Consul's keys: the output of `consul kv export`, and that of its HTTP API with `?recurse`."""

from __future__ import annotations

import math
from collections.abc import Iterator

from pyetcd.explore.documents import Tree, refusal
from pyetcd.explore.files.etcd_files import Entry, from_base64
from pyetcd.explore.values import utf8

_FIELDS = {"key", "flags", "value"}  # the API writes them with a capital
_SOME_LEASE = math.inf  # stands for a session, with which a key ends as it does with a lease
NO_SESSIONS = (
    "`consul kv export` does not tell which keys belong to a session, so those of locks and leaders become"
    " permanent; delete them, or import the output of Consul's API with ?recurse"
)


def is_export(tree: Tree) -> bool:
    """Go by `flags`. Without it, nothing says that the values are in base64."""
    if not isinstance(tree, list) or not tree:
        return False
    return all(isinstance(record, dict) and {name.lower() for name in record} >= _FIELDS for record in tree)


def tells_sessions(exports: list[Tree]) -> bool:
    """Return whether all records are from the API. Those of `consul kv export` never name a session."""
    return not any("key" in record for record in _records(exports))


def _records(exports: list[Tree]) -> Iterator[dict[str, Tree]]:
    for export in exports:
        assert isinstance(export, list), "an export is a list"
        for record in export:
            assert isinstance(record, dict), "its records are mappings"
            yield record


def entries(exports: list[Tree]) -> Iterator[Entry]:
    """Yield the entries of documents that `is_export` has accepted. Raises Refused."""
    first_scope = None
    for number, record in enumerate(_records(exports), 1):
        name, fields = next(iter(record)), {name.lower(): field for name, field in record.items()}
        key, value = fields["key"], from_base64(fields["value"] or "")
        if not isinstance(key, str) or value is None:
            raise refusal(name, f"record {number} of Consul's export needs a key, and a value in base64")
        scope = fields.get("partition") or "default", fields.get("namespace") or "default"
        first_scope = first_scope or scope
        if scope != first_scope:
            raise refusal(
                name,
                f"record {number} is from another of Consul's namespaces or partitions, and etcd has none; "
                "export each by itself, and import it with a prefix of its own",
            )
        has_session = bool(fields.get("session"))
        if fields["flags"] != "0" and not has_session:
            raise refusal(
                name,
                f"Consul's key {key} has the flags {fields['flags']}, which etcd cannot store; "
                "remove the record if it is a lock, or else set its flags to 0",
            )
        yield Entry(name, utf8(key), value, _SOME_LEASE if has_session else 0)
