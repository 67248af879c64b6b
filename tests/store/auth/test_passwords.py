"""Every login compares exactly one hash. For an unknown user it has the cost of root's."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor

import bcrypt
import pytest

from pyetcd.proto.errors import EtcdError
from pyetcd.store.auth import passwords
from pyetcd.store.auth.passwords import DECOY_COST_MAX, Passwords, cost_of, hashed, hashed_alike

CHEAP, DEARER = 4, 6


@pytest.fixture
def compared(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The costs of the hashes that were compared."""
    costs: list[int] = []
    real = passwords.matches

    def matches(password: bytes, stored: bytes) -> bool:
        costs.append(cost_of(stored) or 0)
        return real(password, stored)

    monkeypatch.setattr(passwords, "matches", matches)
    return costs


def check(password: str, stored: bytes | None, example: bytes | None, cost: int = CHEAP) -> bool:
    async def whole() -> bool:
        with ThreadPoolExecutor(1) as executor:
            return await Passwords(executor, 1, cost, lambda: None).check(password, stored, example)

    return asyncio.run(whole())


def test_only_the_right_password_matches_its_hash(compared: list[int]) -> None:
    stored = hashed(b"secret", CHEAP)
    assert check("secret", stored, stored)
    assert not check("Secret", stored, stored)
    assert not check("secret", b"no hash", stored)
    assert compared == [CHEAP, CHEAP, 0]


def test_a_password_may_have_72_bytes_and_no_more() -> None:
    stored = hashed(b"p" * 72, CHEAP)
    assert check("p" * 72, stored, stored)
    with pytest.raises(EtcdError, match="password length exceeds 72 bytes"):
        hashed(b"p" * 73, CHEAP)


def test_an_unknown_users_password_is_compared_at_the_cost_of_roots(compared: list[int]) -> None:
    """Also when hashes are made at another cost by now."""
    root = hashed(b"secret", DEARER)
    assert not check("", None, root)
    assert not check("secret", None, root)
    assert not check("secret", None, None)
    assert not check("secret", None, b"no hash")
    assert compared == [DEARER, DEARER, CHEAP, CHEAP]


def test_the_bcrypt_cost_of_the_decoy_hash_is_capped(monkeypatch: pytest.MonkeyPatch) -> None:
    costs = []
    monkeypatch.setattr(passwords, "matches", lambda password, stored: costs.append(cost_of(stored)))
    check("secret", None, b"$2a$31$" + b"." * 53)
    assert costs == [DECOY_COST_MAX]


def test_the_decoy_costs_one_whole_comparison_and_no_hashing(monkeypatch: pytest.MonkeyPatch) -> None:
    """A decoy that bcrypt refuses as malformed would fail at once, and so betray an unknown user."""
    monkeypatch.setattr(passwords, "matches", bcrypt.checkpw)
    monkeypatch.delattr(passwords, "hashed")
    assert not check("secret", None, None)


@pytest.mark.parametrize(
    ("stored", "cost"),
    [(b"$2a$10$abc", 10), (b"$2b$04$abc", 4), (b"$2a$99$abc", None), (b"$2a$x$abc", None), (b"", None)],
)
def test_a_hash_tells_its_cost(stored: bytes, cost: int | None) -> None:
    assert cost_of(stored) == cost


def test_a_password_in_an_old_entry_has_one_hash_for_all_members_and_never_the_same_salt() -> None:
    stored = hashed_alike(b"secret", b"anna 7")
    assert stored == hashed_alike(b"secret", b"anna 7")
    assert check("secret", stored, stored)
    assert not check("wrong", stored, stored)
    for occasion in (b"anna 8", b"bert 7"):
        assert stored[:29] != hashed_alike(b"secret", occasion)[:29]
