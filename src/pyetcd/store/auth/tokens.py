"""The interface of token providers. A token identifies the user of a request; `--auth-token` picks the kind.

A token is assigned when an Authenticate entry is applied. Every member knows a simple token, because every
member applies that entry. A signed token carries the user's name itself.
"""

from __future__ import annotations

import hashlib
from typing import Final, Protocol

from pyetcd.proto import errors
from pyetcd.store.auth.caller import Caller

INVALID_OPTIONS: Final = "auth: invalid auth options"


class BadTokenOptions(Exception):
    """`--auth-token` cannot be used; the text is etcd's."""


class Tokens(Protocol):
    """One kind of token."""

    def enable(self) -> None:
        """Handle authentication being enabled."""

    def disable(self) -> None:
        """Handle authentication being disabled: revoke all stored tokens."""

    def invalidate(self, name: str) -> None:
        """Revoke this user's stored tokens."""

    def prefix(self) -> str:
        """Return the random part of the next token, which is replicated in the log entry."""

    def assign(self, name: str, revision: int, prefix: str, index: int, told: bool) -> str:
        """Return a token for the Authenticate entry at `index`, or raise EtcdError.

        `told` is true if a client of this member is waiting for the token.
        """

    def caller(self, token: str, revision: int) -> Caller | None:
        """Return the token's user, or None if it is invalid. `revision` is the current auth revision."""

    def index_of(self, token: str) -> int:
        """Return the log index that must be applied before the token can be checked, or 0."""

    def sweep(self) -> None:
        """Remove expired tokens."""


def fingerprint(token: str) -> str:
    """Return the digest that stands for a token in log lines, as in etcd."""
    return hashlib.sha256(token.encode()).hexdigest()[:12]


class NoTokens:
    """The provider for an empty `--auth-token`. It issues no tokens and rejects all."""

    def enable(self) -> None: ...
    def disable(self) -> None: ...
    def invalidate(self, name: str) -> None: ...
    def sweep(self) -> None: ...

    def prefix(self) -> str:
        return ""

    def assign(self, name: str, revision: int, prefix: str, index: int, told: bool) -> str:
        raise errors.AUTH_FAILED

    def caller(self, token: str, revision: int) -> Caller | None:
        return None

    def index_of(self, token: str) -> int:
        return 0
