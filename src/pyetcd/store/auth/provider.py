"""Creates the token provider that `--auth-token` names: a kind and its options, separated by commas."""

from __future__ import annotations

import random
from collections.abc import Callable

from pyetcd.base import logs
from pyetcd.store.auth.simple_tokens import DEFAULT_TTL_SECONDS, SimpleTokens
from pyetcd.store.auth.tokens import INVALID_OPTIONS, BadTokenOptions, NoTokens, Tokens

_log = logs.get("auth")


def make_tokens(
    text: str,
    ttl_seconds: float,
    clock: Callable[[], float],
    unix: Callable[[], float],
    chance: random.Random,
    read: Callable[[str], bytes],
) -> Tokens:
    """Return the token provider, or raise BadTokenOptions.

    `ttl_seconds` is `--auth-token-ttl`, or 0 for its default. `chance` must be cryptographically secure.
    """
    kind, *pairs = text.split(",")
    options: dict[str, str] = {}
    for pair in pairs:
        name, *values = pair.split("=")
        if len(values) != 1 or name in options:
            _log.error("invalid token option")
            raise BadTokenOptions(INVALID_OPTIONS)
        options[name] = values[0]
    if kind == "simple":
        _log.warn("simple token is not cryptographically signed")
        return SimpleTokens(clock, chance, ttl_seconds)
    if kind == "jwt":
        from pyetcd.store.auth.signed_tokens import signed_tokens  # PyJWT is loaded only if it is needed

        return signed_tokens(options, read, unix, ttl_seconds or DEFAULT_TTL_SECONDS)
    if kind == "":
        return NoTokens()
    _log.warn("unknown token type", {"type": kind, "error": INVALID_OPTIONS})
    raise BadTokenOptions(INVALID_OPTIONS)
