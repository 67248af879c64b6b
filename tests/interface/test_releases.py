"""Everything that a release has offered to its users is still there."""

from pathlib import Path

import pytest

from tests.interface.comparing import changes, losses
from tests.interface.offers import offered_names
from tests.interface.records import RELEASES, ROOT, read, surfaces_of


def is_python(scope: str) -> bool:
    return " " not in scope


@pytest.mark.parametrize("record", RELEASES, ids=lambda record: record.stem)
def test_a_releases_names_take_the_same_calls(record: Path) -> None:
    lost = sorted({loss for scope, item in read(record) if is_python(scope) for loss in losses(scope, item)})
    assert not lost, "\n".join(["keep these working, as CONTRIBUTING.md describes:", *lost])


def test_all_flags_routes_metrics_and_chart_values_remain() -> None:
    lost = {(scope, item) for record in RELEASES for scope, item in read(record) if not is_python(scope)}
    assert ("page /api/overview", ".members[].problem") in lost
    for _ in range(3):  # the page leaves out the fields of a member that answers late
        if lost:
            lost -= surfaces_of(ROOT)
    assert not lost, "\n".join(map(str, sorted(lost)))


@pytest.mark.parametrize(
    ("released", "present", "found"),
    [
        ("f(a,*,b)", "f(a,b=,c=)", []),
        ("f(a,/,*rest)", "f(b,*others)", []),
        ("f(a)", "f(b)", ["-a", "+b"]),
        ("f(a=)", "f(a)", ["+a"]),
        ("f(a,b=)", "f(a,c=,b=)", ["order"]),
        ("f(a,b)", "f(a,*,b)", ["order"]),
        ("f(a)", "f(a,/)", ["order"]),
        ("f(**flags)", "f()", ["-**keywords"]),
        ("f()", "async:f()", ["kind"]),
        ("f", "f()", ["kind"]),
    ],
)
def test_a_signature_may_only_take_more_calls(released: str, present: str, found: list[str]) -> None:
    assert list(changes(released, present)) == found


@pytest.mark.parametrize(
    ("scope", "item", "lost"),
    [
        ("pyetcd.nothing", "__name__", "pyetcd.nothing"),
        ("pyetcd.raft.codec", "NOTHING", "pyetcd.raft.codec:NOTHING"),
        ("pyetcd.raft.codec", "decode_entry()", "pyetcd.raft.codec:decode_entry(+data)"),
        ("pyetcd.lease.lessor:Lessor", "nothing", "pyetcd.lease.lessor:Lessor.nothing"),
        ("pyetcd.lease.lessor:Held", "unpacks:9", "pyetcd.lease.lessor:Held(unpacking)"),
        ("pyetcd:Mirror", "wait_revision()", "pyetcd:Mirror.wait_revision(+revision)"),
    ],
)
def test_a_loss_is_noticed_in_compiled_modules_too(scope: str, item: str, lost: str) -> None:
    assert losses(scope, item) == [lost]


def test_a_class_is_offered_with_its_methods_wherever_they_are_defined(tmp_path: Path) -> None:
    sources = {
        "_native.pyi": "",
        "__init__.py": "from pyetcd._inner import Exported as Exported",
        "public.py": "from pyetcd._inner import Taken, Unseen\ndef take(taken: Taken | None): Unseen()",
        "_base.py": "class Base:\n    def inherited(self): ...\n    def _private(self): ...",
        "_inner.py": """
from pyetcd._base import Base
class Exported(Base):
    def own(self, a): ...
class Taken:
    def give(self) -> list[Given]: ...
    def _keep(self) -> Unseen: ...
class Given(Protocol):
    field: int
    def method(self): ...
class Unseen:
    def method(self): ...
""",
    }
    (tmp_path / "pyetcd").mkdir()
    for name, text in sources.items():
        (tmp_path / "pyetcd" / name).write_text(text)
    assert {fact for fact in offered_names(tmp_path) if fact[1] != "__name__"} == {
        ("pyetcd", "Exported"),
        ("pyetcd:Exported", "own(a)"),
        ("pyetcd:Exported", "inherited()"),
        ("pyetcd.public", "take(taken)"),
        ("pyetcd._inner", "Taken"),
        ("pyetcd._inner:Taken", "give()"),
        ("pyetcd._inner", "Given"),
        ("pyetcd._inner:Given", "field"),
        ("pyetcd._inner:Given", "method()"),
    }
