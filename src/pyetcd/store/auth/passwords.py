"""Hashes and checks passwords with bcrypt.

A hash deliberately takes tens of milliseconds, so hashing runs in a bounded thread pool. Logins wait for each
other, but do not delay other requests. The response time must not reveal whether a user exists. For an
unknown user, the password is therefore compared with a decoy hash that costs as much as root's.
"""

from __future__ import annotations

import asyncio
from base64 import b64encode
from collections.abc import Callable
from concurrent.futures import Executor
from hashlib import blake2b
from typing import Final

import bcrypt

from pyetcd.base import logs
from pyetcd.proto import errors
from pyetcd.proto.errors import UNKNOWN, EtcdError

COST_MIN: Final = 4
COST_MAX: Final = 31
COST_DEFAULT: Final = 10
DECOY_COST_MAX: Final = 14  # caps the wait for a decoy, unless the configured cost is higher
BYTES_MAX: Final = 72  # of a password; bcrypt looks no further
WAITING_MAX: Final = 1000
SALT_BYTES: Final = 16
_SALT_AND_DIGEST_CHARACTERS: Final = 53
_STANDARD: Final = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
_BCRYPTS: Final = b"./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
_TO_BCRYPTS: Final = bytes.maketrans(_STANDARD, _BCRYPTS)
TOO_LONG: Final = "bcrypt: password length exceeds 72 bytes"


_log = logs.get("auth")


def effective_cost(given: int) -> int:
    """Return the given cost, or, like etcd, the default if bcrypt does not support it."""
    if COST_MIN <= given <= COST_MAX:
        return given
    _log.warn(
        "use default bcrypt cost instead of the invalid given cost",
        {"min-cost": COST_MIN, "max-cost": COST_MAX, "default-cost": COST_DEFAULT, "given-cost": given},
    )
    return COST_DEFAULT


def check_length(password: bytes) -> None:
    """Raise EtcdError if the password is too long for bcrypt."""
    if len(password) > BYTES_MAX:
        raise EtcdError(UNKNOWN, TOO_LONG)


def hashed(password: bytes, cost: int) -> bytes:
    """Return the hash in Go's `$2a$` format. Raise EtcdError if the password is too long."""
    check_length(password)
    return bcrypt.hashpw(password, bcrypt.gensalt(cost, b"2a"))


def hashed_alike(password: bytes, occasion: bytes) -> bytes:
    """Return a hash that is the same on every member. Raise EtcdError if the password is too long.

    The salt is derived from `occasion`, which must be unique and reveal nothing about the password.
    """
    check_length(password)
    salt = b64encode(blake2b(occasion, digest_size=SALT_BYTES).digest()).rstrip(b"=")
    return bcrypt.hashpw(password, b"$2a$%d$" % COST_DEFAULT + salt.translate(_TO_BCRYPTS))


def matches(password: bytes, stored: bytes) -> bool:
    try:
        return bcrypt.checkpw(password[:BYTES_MAX], stored)
    except ValueError:  # the stored value is not a bcrypt hash
        return False


def cost_of(stored: bytes) -> int | None:
    """Return the cost recorded in a hash, or None if it is not a bcrypt hash."""
    parts = stored.split(b"$")
    if len(parts) != 4 or not parts[2].isdigit() or not COST_MIN <= int(parts[2]) <= COST_MAX:
        return None
    return int(parts[2])


def _decoy(cost: int) -> bytes:
    """Return a well-formed hash of this cost, whose salt and digest are all zeros."""
    return b"$2a$%02d$" % cost + b"." * _SALT_AND_DIGEST_CHARACTERS


class Passwords:
    """Hashes in `executor`, `width` at a time."""

    def __init__(self, executor: Executor, width: int, cost: int, on_refused: Callable[[], None]) -> None:
        self._on_refused = on_refused
        self._executor = executor
        self._cost = cost
        self._slots = asyncio.Semaphore(width)
        self._waiting = 0

    async def hash(self, password: str) -> bytes:
        return await self._run(hashed, password.encode(), self._cost)

    async def check(self, password: str, stored: bytes | None, example: bytes | None) -> bool:
        """Return whether the password matches the hash `stored`.

        If `stored` is None, fail after as long as a comparison with `example`, another user's hash, takes.
        """
        cost = self._cost if example is None else cost_of(example) or self._cost
        decoy = _decoy(min(cost, max(self._cost, DECOY_COST_MAX)))
        right = await self._run(matches, password.encode(), decoy if stored is None else stored)
        return right and stored is not None

    async def _run[*Arguments, Result](
        self, work: Callable[[*Arguments], Result], *arguments: *Arguments
    ) -> Result:
        if self._waiting >= WAITING_MAX:
            self._on_refused()
            raise errors.TOO_MANY_REQUESTS
        self._waiting += 1
        try:
            async with self._slots:
                return await asyncio.get_running_loop().run_in_executor(self._executor, work, *arguments)
        finally:
            self._waiting -= 1
