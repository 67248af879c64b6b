"""Typed settings follow their prefix, and a bad value never replaces a good one."""

import queue
from dataclasses import dataclass, field, make_dataclass
from datetime import timedelta
from enum import Enum
from typing import Literal

import pytest

import pyetcd
from pyetcd.client.models import Model, Refused
from tests.client.client_harness import PATIENCE, only_pyetcd


@dataclass(frozen=True)
class Flags:
    limit: int
    rate: float = 0.5
    is_open: bool = False
    hosts: list[str] = field(default_factory=list)

    def __post_init__(self):
        if self.rate > 1:
            raise ValueError("rate is at most 1")


class Color(Enum):
    RED = "red"


def write(other, settings, **values):
    writes = [pyetcd.delete(f"f/{k}") if v is None else pyetcd.put(f"f/{k}", v) for k, v in values.items()]
    assert settings.wait_revision(other.txn(pyetcd.when().then(*writes)).revision, PATIENCE)
    return settings.current


def test_a_bad_value_keeps_the_last_good_one_and_holds_up_no_other(client, other):
    other.put("f/limit", "1")
    changes, errors = queue.Queue(), queue.Queue()
    with client.settings("f/", Flags, on_change=changes.put, on_error=errors.put) as settings:
        assert settings.current == Flags(1)
        assert write(other, settings, limit="2", hosts='["a"]', unknown="x") == Flags(2, hosts=["a"])
        assert write(other, settings, limit="many", rate="7") == Flags(2, hosts=["a"])
        assert settings.errors == {"f/limit": "expected an integer", "f/rate": "rate is at most 1"}
        assert write(other, settings, is_open="on", hosts=None) == Flags(2, is_open=True)
        assert write(other, settings, limit=None, rate="1") == Flags(2, 1, is_open=True)
        assert list(settings.errors) == ["f/limit"]
        assert [errors.get(timeout=PATIENCE).key for _ in range(3)] == ["f/limit", "f/rate", "f/limit"]
        assert [changes.get(timeout=PATIENCE).rate for _ in range(3)] == [0.5, 0.5, 1]
    assert errors.empty()


def test_a_start_on_bad_values_takes_earlier_ones_or_else_defaults(client, other, caplog):
    for name, value in (("limit", "3"), ("rate", "0.1"), ("rate", "9"), ("limit", "x"), ("is_open", "yes")):
        revision = other.put(f"f/{name}", value).revision
    settings = client.settings("f/", Flags)
    assert (settings.current, set(settings.errors)) == (Flags(3, 0.1, True), {"f/limit", "f/rate"})
    other.compact(revision)
    with pytest.raises(pyetcd.BadSetting, match="'f/limit' is bad: expected an integer"):
        client.settings("f/", Flags)
    other.put("f/limit", "4")
    assert client.settings("f/", Flags).current == Flags(4, 0.5, True)


@only_pyetcd
def test_settings_outlast_an_outage(client, other, faults):
    other.put("f/limit", "1")
    settings = client.settings("f/", Flags)
    faults.cut_off(client)
    other.put("f/limit", "2")
    revision = other.put("f/limit", "bad").revision
    assert not settings.wait_revision(revision, 0.05)
    assert settings.current == Flags(1)
    faults.reconnect(client)
    assert settings.wait_revision(revision, PATIENCE)
    assert settings.current == Flags(2)


@pytest.mark.parametrize(
    ("kind", "good", "value", "bad"),
    [
        (str, b"12", "12", b"\xff"),
        (bytes, b"\xff", b"\xff", None),
        (int, b" 12\n", 12, b"true"),
        (float, b"1", 1.0, b"NaN"),
        (bool, b"False", False, b"2"),
        (int | None, b"null", None, b""),
        (Literal["a", 1], b"1", 1, b"b"),
        (Color, b"red", Color.RED, b"blue"),
        (timedelta, b"1.5", timedelta(seconds=1.5), b"1e99"),
        (dict[str, tuple[int, ...]], b'{"a": [1]}', {"a": (1,)}, b'{"a": ["1"]}'),
        (Flags, b'{"limit": 1}', Flags(1), b'{"limit": 1, "rate": 2}'),
    ],
)
def test_a_value_is_read_by_its_annotation(kind, good, value, bad):
    model = Model(make_dataclass("One", [("it", kind)]))
    assert model.build({"it": good}).it == value
    if bad is not None:
        with pytest.raises(Refused, match="it: expected"):
            model.build({"it": bad})


def test_a_class_that_cannot_be_filled_is_refused_at_once():
    for kind in (dict, make_dataclass("One", [("it", complex)])):
        with pytest.raises(TypeError, match="pydantic model"):
            Model(kind)
