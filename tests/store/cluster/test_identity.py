"""The file `member/identity`, and the IDs that the autopilot gives out."""

from __future__ import annotations

from pathlib import Path

from pyetcd.store.cluster.datadir import DataDir
from pyetcd.store.cluster.identity import DataOwner, read_identity, write_identity
from pyetcd.store.cluster.incarnation import FOUNDED, UNKNOWN, Incarnation
from pyetcd.store.cluster.replacement_ids import descends, is_meant_to_vote, is_replacement, replacement_id
from pyetcd.store.storage.files import OsFiles


def test_a_stored_identity_is_read_back_unless_any_byte_has_changed(tmp_path: Path) -> None:
    place, identity = DataDir(str(tmp_path)), DataOwner(3, 4, Incarnation(FOUNDED, 255), (5,))
    Path(place.member).mkdir()
    write_identity(OsFiles(), place, identity)
    stored = (file := Path(place.identity)).read_bytes()
    assert read_identity(OsFiles(), place) == identity
    for at in range(len(stored) - 1):
        file.write_bytes(stored[:at] + bytes([stored[at] ^ 1]) + stored[at + 1 :])
        assert read_identity(OsFiles(), place) is None


def test_only_known_numbers_conflict() -> None:
    founded = Incarnation(FOUNDED, 7)
    assert not any(founded.conflicts_with(other) for other in (founded, UNKNOWN, Incarnation(FOUNDED)))
    assert all(founded.conflicts_with(other) for other in (Incarnation(FOUNDED, 8), Incarnation(FOUNDED + 1)))


def test_a_replacement_shows_its_ancestors_and_its_role() -> None:
    founder = 0x91BC3C398FB3C146
    voter = replacement_id(founder, True)
    learner = replacement_id(voter, False)
    assert voter == 0x4D97181FC2C760D  # members of other versions must find the same
    assert [is_replacement(id) for id in (founder, voter, learner)] == [False, True, True]
    assert [is_meant_to_vote(id) for id in (founder, voter, learner)] == [False, True, False]
    assert descends(learner, founder)
    assert not descends(voter, learner)
