"""A diff of JSON shows what is stored."""

from __future__ import annotations

import json

import pytest

from pyetcd.proto.decoding import differences


@pytest.mark.parametrize(
    ("old", "new"),
    [("1.000000000000000001", "1.000000000000000009"), ("1.1", "1.10"), ("1e400", "2e400"), ("0", "-0")],
)
def test_a_number_keeps_its_spelling_beside_another_change(old: str, new: str) -> None:
    values = (f'{{"n":{number},"note":"{note}"}}'.encode() for number, note in ((old, "a"), (new, "b")))
    assert {f'-  "n": {old},', f'+  "n": {new},'} < set(differences.change(*values, differences.forms("")))


def test_a_repeated_name_is_shown_each_time() -> None:
    assert differences.json_lines(b'{"a":1,"a":2}') == ["{", '  "a": 1,', '  "a": 2', "}"]


def test_the_layout_is_the_usual_one() -> None:
    tree = {"é": [1, {}, [], {"a": None, "b": [True, "\n"]}], "": "1"}
    expected = json.dumps(tree, indent=2, ensure_ascii=False).split("\n")
    assert differences.json_lines(json.dumps(tree).encode()) == expected
