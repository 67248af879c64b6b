"""A cold dataclass behaves as the slotted dataclass with the same fields."""

import copy
import dataclasses
import pickle
from dataclasses import FrozenInstanceError, dataclass, field
from operator import attrgetter

import pytest

from pyetcd.cold_dataclass import cold_dataclass
from pyetcd.member.config import DiscoveryConfig, ServerConfig
from pyetcd.raft.types import ConfState, Snapshot, SnapshotMetadata


def defined_by(decorator):
    @decorator
    class Sample:
        name: str
        parts: object = ()
        secret: str = field(default="", repr=False)
        note: str = field(default="", compare=False)

    return Sample


ARGUMENTS = [("a",), ("b",), ("a", (1, "x")), ("a", (), "hidden"), ("a", (), "", "ignored")]


@pytest.mark.parametrize("frozen", [True, False])
def test_it_is_compared_and_printed_as_a_dataclass(frozen: bool) -> None:
    cold, plain = defined_by(cold_dataclass(frozen=frozen)), defined_by(dataclass(frozen=frozen, slots=True))
    for one in ARGUMENTS:
        assert repr(cold(*one)) == repr(plain(*one))
        assert cold(*one) != plain(*one)
        for other in ARGUMENTS:
            assert (cold(*one) == cold(*other)) == (plain(*one) == plain(*other))


def test_a_frozen_one_is_hashed_and_cannot_be_changed() -> None:
    cold, plain = defined_by(cold_dataclass(frozen=True)), defined_by(dataclass(frozen=True))
    assert [hash(cold(*one)) for one in ARGUMENTS] == [hash(plain(*one)) for one in ARGUMENTS]
    with pytest.raises(FrozenInstanceError):
        cold("a").name = "b"


def test_a_mutable_one_has_no_hash_and_may_contain_itself() -> None:
    sample = defined_by(cold_dataclass())("a")
    with pytest.raises(TypeError, match="unhashable"):
        hash(sample)
    sample.parts = sample
    assert repr(sample).endswith("Sample(name='a', parts=..., note='')")


def test_a_property_may_have_a_getter_without_bytecode() -> None:
    @cold_dataclass(frozen=True)
    class Sample:
        name: str
        title = property(attrgetter("name"))

    assert Sample("a").title == "a"


def test_a_method_of_its_own_is_not_replaced_in_silence() -> None:
    with pytest.raises(AssertionError, match="defines __repr__"):
        cold_dataclass()(type("Own", (), {"__repr__": lambda self: "own"}))


@pytest.mark.parametrize(
    "value",
    [
        ServerConfig(discovery=DiscoveryConfig(password="x")).discovery,
        Snapshot(b"data", SnapshotMetadata(7, 2, ConfState((1, 2, 3)))),  # from a compiled module
    ],
)
def test_the_tools_for_dataclasses_work(value) -> None:
    assert dataclasses.replace(value) == copy.deepcopy(value) == pickle.loads(pickle.dumps(value)) == value
    assert value != type(value)()
    assert list(dataclasses.asdict(value)) == list(type(value).__annotations__)
