"""Recognises outputs that are no export. An import would take their fields for nested settings."""

from __future__ import annotations

from pyetcd.explore.documents import Bare, Tree
from pyetcd.explore.work import Refused

_ADVICE = "import reads the output of `etcdctl export` and of `etcdctl get --prefix -w json`"
_V2_ADVICE = "convert it into a mapping of keys to values"
_LIST_ADVICE = "convert it into a mapping of keys to values, as with `jq from_entries`"
_V2_DUMP = "a response of etcd's v2 API"
_RECORD = {"key", "value", "createrevision", "modrevision", "version", "lease"}
_CONSUL_RECORD = {"key", "flags", "value"}
_HEADER = {"clusterid", "memberid", "revision", "raftterm"}
_WRAPPERS = {"result", "error", "rangeresponse", "responserange"}  # of streams and transactions
_REPORTS = {
    "the status of a snapshot": {"hash", "revision", "totalkey", "totalsize"},
    "the output of `etcdutl hashkv`": {"hash", "hashrevision", "compactrevision"},
    "a member's version": {"etcdserver", "etcdcluster"},
}
# The first field that a response has beside its header names it.
_RESPONSES = {
    "events": "the output of a watch",
    "created": "the output of a watch",
    "responses": "the response to a transaction",
    "succeeded": "the response to a transaction",
    "members": "a list of members",
    "prevkv": "the response to a put",
    "prevkvs": "the response to a deletion",
    "deleted": "the response to a deletion",
    "ttl": "the description of a lease",
    "leases": "a list of leases",
}


def refuse_other_output(tree: Tree) -> None:
    """Raise Refused with the name of the output that a document is. It must not be an export."""
    if isinstance(tree, list) and tree:
        _refuse_list(_fields(tree[0]))
    elif _fields(tree).keys() >= _CONSUL_RECORD and isinstance(_fields(tree)["flags"], Bare):
        raise Refused("the file is a single record of Consul; put its records in a list, as with `jq -s`")
    elif name := _name_of(_fields(tree)):
        raise Refused(f"the file is {name}; {_V2_ADVICE if name == _V2_DUMP else _ADVICE}")


def _refuse_list(first: dict[str, Tree]) -> None:
    if _is_record(first):
        raise Refused('the file is the list kvs of etcd\'s output; put {"kvs": before it, and } after it')
    if "endpoint" in first:
        raise Refused(f"the file is the output of `etcdctl endpoint`; {_ADVICE}")
    if first.keys() >= {"key", "value"}:
        raise Refused(f"the file is a list of records, whose values may be encoded; {_LIST_ADVICE}")


def _fields(tree: Tree) -> dict[str, Tree]:
    """Return a mapping with one spelling for its names, which differ between etcd's programs."""
    if not isinstance(tree, dict):
        return {}
    return {name.lower().replace("_", ""): field for name, field in tree.items()}


def _name_of(fields: dict[str, Tree]) -> str:
    while len(fields) == 1 and fields.keys() <= _WRAPPERS:
        fields = _fields(*fields.values())
    names = fields.keys()
    if _is_header(_fields(fields.get("header"))) or names >= _HEADER - {"revision"}:
        return next((name for field, name in _RESPONSES.items() if field in names), "a response of etcd")
    if "action" in names and names <= {"action", "node", "prevnode"} and _is_v2_node(fields.get("node")):
        return _V2_DUMP
    if _is_v2_node(fields):
        return _V2_DUMP
    if _is_record(fields):
        return "a single record of etcd's output"
    if names <= {"type", "kv", "prevkv"} and _is_record(_fields(fields.get("kv"))):
        return "an event of a watch"
    if _is_error(fields):
        return f"an error message of etcd ({fields['message']!r})"
    return next((name for name, required in _REPORTS.items() if required <= names), "")


def _is_header(fields: dict[str, Tree]) -> bool:
    return bool(fields) and fields.keys() <= _HEADER


def _is_record(fields: dict[str, Tree]) -> bool:
    return {"key", "modrevision"} <= fields.keys() <= _RECORD


def _is_v2_node(tree: Tree) -> bool:
    fields = _fields(tree)
    is_folder = fields.get("dir") is True and fields.keys() <= {"dir", "nodes"}
    return is_folder or fields.keys() >= {"createdindex", "modifiedindex"}


def _is_error(fields: dict[str, Tree]) -> bool:
    code = fields.get("code") or fields.get("grpccode") or fields.get("errorcode")
    others = {"error", "details", "httpcode", "httpstatus", "cause", "index"}
    return isinstance(code, Bare) and "message" in fields and len(fields.keys() - others) == 2
