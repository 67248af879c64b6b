"""Finds the mistakes in a JSON transaction that would drop one of its conditions, or turn it into another.

Go's decoder skips the fields and the words that it does not know, so the guarded writes would then run. Each
function returns what is wrong, or an empty string. All other unknown fields are skipped here too.
"""

from __future__ import annotations

import re
from typing import Final

from pyetcd.proto.rpc_pb2 import Compare, RequestOp, TxnRequest

COMPARE: Final = Compare.DESCRIPTOR.full_name
REFUSAL: Final = "a condition would be lost: "

_AROUND_COMPARISONS: Final = (TxnRequest.DESCRIPTOR.full_name, RequestOp.DESCRIPTOR.full_name)
_TARGETS: Final = {  # by the field that holds the operand
    "version": Compare.VERSION,
    "create_revision": Compare.CREATE,
    "mod_revision": Compare.MOD,
    "value": Compare.VALUE,
    "lease": Compare.LEASE,
}
_ZERO_IF_MISSING: Final = {Compare.VERSION, Compare.CREATE, Compare.MOD}  # so with 0, each asks the same


def _plain(word: str) -> str:
    """Drop the differences of spelling. A long text is no word, so its start is enough."""
    return re.sub(r"[-_ ]", "", word[:32].lower()).removesuffix("s")


_FIELDS: Final = {_plain(field.name) for field in Compare.DESCRIPTOR.fields}
_WORDS: Final = {_plain(word) for word in (*Compare.DESCRIPTOR.enum_values_by_name, "!=", "<", ">")}


def of_unknown_field(message: str, name: str, text: str, *, names_a_key: bool) -> str:
    """Judge an unknown field of a message. `text` is its value, if that is a string.

    It `names_a_key` if it is an object with the field `key`, or a list of those.
    """
    is_misplaced = names_a_key and _plain(name) == "compare"
    if is_misplaced or (message in _AROUND_COMPARISONS and (names_a_key or name == "key")):
        return "comparisons belong in the compare of a transaction, and requests in its success or failure"
    if message == COMPARE and (_plain(name) in _FIELDS or _plain(text) in _WORDS):
        return "a comparison has key, range_end, result, target, and one of " + ", ".join(_TARGETS)
    return ""


def of_comparison(encoded: bytes, unknown_field: str) -> str:
    """Judge a whole comparison. `unknown_field` is the name of one that was skipped, or empty."""
    compare = Compare.FromString(encoded)
    operand = compare.WhichOneof("target_union")
    if operand is None:
        return unknown_field and f"unknown field {unknown_field} in place of one of {', '.join(_TARGETS)}"
    target = _TARGETS[operand]
    is_alike = {target, compare.target} <= _ZERO_IF_MISSING and not getattr(compare, operand)
    if target == compare.target or is_alike:
        return ""
    return f"{operand} needs the target {Compare.CompareTarget.Name(target)}"
