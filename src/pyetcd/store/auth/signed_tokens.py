"""Signed tokens (JSON web tokens): user, auth revision and expiry, under one key for the whole cluster.

`--auth-token=jwt,sign-method=RS256,pub-key=...,priv-key=...,ttl=5m`: with a public key alone, tokens are only
verified. A token records the auth revision at which it was issued, so any change of users or roles outdates
it, and clients ask for a new one. `token_form` encodes tokens, and `signing` signs them.

A verified token is cached until it expires, because a client sends the same one with every request.
"""

from __future__ import annotations

import codecs
from collections.abc import Callable, Mapping
from typing import Final

from pyetcd.base import logs
from pyetcd.base.gotext import os_error, parse_duration_ns
from pyetcd.proto.errors import UNKNOWN, EtcdError
from pyetcd.store.auth.caller import Caller
from pyetcd.store.auth.signing import METHODS, CannotSign, Signer, signer
from pyetcd.store.auth.simple_tokens import DEFAULT_TTL_SECONDS
from pyetcd.store.auth.token_form import NO_METHOD, WrongToken, decoded, encoded
from pyetcd.store.auth.tokens import INVALID_OPTIONS, BadTokenOptions, fingerprint

VERIFY_ONLY: Final = "auth: token signing attempted with verify-only key"
KNOWN_OPTIONS: Final = ("sign-method", "pub-key", "priv-key", "ttl")
VERIFIED_MAX: Final = 10_000
TOKEN_CHARACTERS_MAX: Final = 8 << 10  # longer tokens are not cached
MAX_UINT64: Final = (1 << 64) - 1
_BYTE_ORDER_MARKS: Final = (codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)

_log = logs.get("auth")


class SignedTokens:
    """The provider of signed tokens. `unix` returns seconds since 1970."""

    def __init__(self, method: str, signer: Signer, ttl_seconds: float, unix: Callable[[], float]) -> None:
        self._method = method
        self._signer = signer
        self._ttl_seconds = ttl_seconds
        self._unix = unix
        self._verified: dict[str, tuple[Caller, float]] = {}  # with the expiry, seconds since 1970

    def enable(self) -> None: ...
    def disable(self) -> None: ...
    def invalidate(self, name: str) -> None: ...
    def sweep(self) -> None: ...

    def prefix(self) -> str:
        return ""

    def index_of(self, token: str) -> int:
        return 0

    def assign(self, name: str, revision: int, prefix: str, index: int, told: bool) -> str:
        if self._signer.verifies_only:
            raise EtcdError(UNKNOWN, VERIFY_ONLY)
        if not told:
            return ""
        claims = {"exp": int(self._unix() + self._ttl_seconds), "revision": revision, "username": name}
        about = {"user-name": name, "revision": revision}
        try:
            token = encoded(self._method, claims, self._signer)
        except CannotSign as error:
            _log.debug("failed to sign a JWT token", {**about, "error": str(error)})
            raise EtcdError(UNKNOWN, str(error)) from None
        _log.debug("created/assigned a new JWT token", {**about, "token-fingerprint": fingerprint(token)})
        return token

    def caller(self, token: str, revision: int) -> Caller | None:
        now = self._unix()
        known = self._verified.get(token)
        if known is not None:
            if known[1] > now:
                return known[0]
            del self._verified[token]
        try:
            claims = decoded(token, self._method, self._signer, now)
        except WrongToken as error:
            _log.warn("failed to parse a JWT token", {"error": str(error)})
            return None
        name, signed_at = claims.fields.get("username"), claims.fields.get("revision")
        if not isinstance(name, str):
            _log.warn("failed to obtain user claims from jwt token")
            return None
        if not isinstance(signed_at, float):
            _log.warn("failed to obtain revision claims from jwt token")
            return None
        caller = Caller(_go_text(name), min(max(int(signed_at), 0), MAX_UINT64))
        if claims.expires is not None and len(token) <= TOKEN_CHARACTERS_MAX:
            if len(self._verified) >= VERIFIED_MAX:
                self._verified.clear()
            self._verified[token] = caller, claims.expires
        return caller


def _go_text(text: str) -> str:
    """Replace lone surrogates, which JSON can express, with U+FFFD as Go does."""
    return text.encode("utf-16", "surrogatepass").decode("utf-16", "replace")


def signed_tokens(
    options: Mapping[str, str],
    read: Callable[[str], bytes],
    unix: Callable[[], float],
    ttl_seconds: float = DEFAULT_TTL_SECONDS,
) -> SignedTokens:
    """Create the provider from its options, or raise BadTokenOptions. `read` returns a file's bytes.

    `ttl_seconds` applies unless the options have a `ttl`.
    """
    try:
        ttl = parse_duration_ns(options["ttl"]) / 1e9 if options.get("ttl") else ttl_seconds
        if ttl <= 0:
            raise ValueError("the ttl must be positive, or every token would have expired")
        public = read(options["pub-key"]) if options.get("pub-key") else b""
        private = read(options["priv-key"]) if options.get("priv-key") else b""
        method = options.get("sign-method", "")
        if method not in METHODS and method != NO_METHOD:
            raise ValueError("auth: invalid auth signature method")
    except (OSError, ValueError) as error:
        why = f"open {error.filename}: {os_error(error)}" if isinstance(error, OSError) else str(error)
        _log.error("problem loading JWT options", {"error": why})
        raise BadTokenOptions(INVALID_OPTIONS) from None
    unknown = [name for name in options if name not in KNOWN_OPTIONS]
    if unknown:
        _log.warn("unknown JWT options", {"keys": unknown})
    if method == NO_METHOD:
        raise BadTokenOptions("unsupported signing method: *jwt.signingMethodNone")
    if method.startswith("HS") and (private.startswith(_BYTE_ORDER_MARKS) or private.endswith(b"\r\n")):
        # Removing them would change the secret that this member shares with etcd members.
        _log.warn(
            "the JWT secret has a byte order mark or a CRLF line ending, which counts as part of the secret; "
            "the file must be identical on all members",
            {"path": options["priv-key"]},
        )
    return SignedTokens(method, signer(method, private, public), ttl, unix)
