"""`--password-cache-ttl`: caches verified passwords for clients that log in on every connection.

A bcrypt comparison deliberately takes tens of milliseconds, and the cache saves repeating it. To expose as
little as possible, it holds a bounded number of keyed, individually salted hashes, briefly and only in
memory. Any change of the auth revision clears it. Only correct passwords are cached, so a wrong guess still
costs a full comparison.
"""

from __future__ import annotations

import hashlib
import hmac
import random
from collections.abc import Callable
from typing import Final

ENTRIES_MAX = 10_000
SALT_BYTES: Final = 16
KEY_BYTES: Final = 32


class Remembered:
    """The password cache.

    `chance` must be cryptographically secure. `clock` returns monotonic seconds. `later` schedules a callback
    after a delay in seconds.
    """

    def __init__(
        self,
        ttl_seconds: float,
        clock: Callable[[], float],
        later: Callable[[float, Callable[[], None]], object],
        chance: random.Random,
    ) -> None:
        self._ttl_seconds = ttl_seconds
        self._clock = clock
        self._later = later
        self._chance = chance
        self._key = chance.randbytes(KEY_BYTES)
        self._known: dict[str, tuple[bytes, bytes, float]] = {}  # name -> salt, hash, end; oldest first
        self._revision = 0
        self._is_swept = False

    def has(self, revision: int, name: str, password: str) -> bool:
        """Return whether this password was verified within the TTL and at this auth revision."""
        self._forget_unless(revision)
        known = self._known.get(name)
        if known is None or known[2] <= self._clock():
            return False
        return hmac.compare_digest(known[1], self._hash(known[0], name, password))

    def note(self, revision: int, name: str, password: str) -> None:
        """Cache a password that was verified at this auth revision."""
        self._forget_unless(revision)
        self._known.pop(name, None)
        if len(self._known) >= ENTRIES_MAX:
            del self._known[next(iter(self._known))]
        salt = self._chance.randbytes(SALT_BYTES)
        self._known[name] = salt, self._hash(salt, name, password), self._clock() + self._ttl_seconds
        self._sweep_later()

    def __len__(self) -> int:
        return len(self._known)

    def _forget_unless(self, revision: int) -> None:
        if revision != self._revision:
            self._known.clear()
            self._revision = revision

    def _sweep_later(self) -> None:
        if not self._is_swept:
            self._is_swept = True
            self._later(self._ttl_seconds, self._sweep)

    def _sweep(self) -> None:
        now = self._clock()
        self._is_swept = False
        self._known = {name: known for name, known in self._known.items() if known[2] > now}
        if self._known:
            self._sweep_later()

    def _hash(self, salt: bytes, name: str, password: str) -> bytes:
        encoded = name.encode()
        credentials = b"%d:" % len(encoded) + encoded + password.encode()
        return hashlib.blake2b(credentials, key=self._key, salt=salt).digest()
