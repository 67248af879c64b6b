"""Identifies the caller of a request by its token or, without one, by the name in its certificate.

Callers are not identified while authentication is off. A certificate counts only with --client-cert-auth, and
never through the JSON gateway, where it is not the caller's.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyetcd._native import Meta
from pyetcd.base import logs
from pyetcd.proto import errors
from pyetcd.store.auth.caller import ANONYMOUS, NOBODY, Caller
from pyetcd.store.auth.store import AuthStore
from pyetcd.store.auth.tokens import fingerprint

BEARER: Final = "Bearer "
GATEWAY: Final = "grpcgateway-accept"  # metadata that only the gateway's calls have

_log = logs.get("auth")


class Callers:
    """Identifies callers. Its checks raise INVALID_AUTH_TOKEN for an invalid token."""

    def __init__(self, auth: AuthStore, trusts_certificates: bool) -> None:
        self.auth = auth
        self._trusts_certificates = trusts_certificates
        self.on_named: Callable[[str, str], None] | None = None  # called with each valid token and its user

    def caller(self, meta: Meta) -> Caller | None:
        """Return the caller, or None if the request has no credentials or authentication is off."""
        auth = self.auth
        if not auth.enabled:
            return None
        token = meta.token
        return self._named_by_certificate(meta) if token is None else self._named_by_token(token)

    def _named_by_token(self, token: str) -> Caller:
        auth = self.auth
        token = token.removeprefix(BEARER)
        caller = auth.tokens.caller(token, auth.revision)
        if caller is None or auth.has_ended(caller):
            _log.warn("invalid auth token", {"token-fingerprint": fingerprint(token)})
            raise errors.INVALID_AUTH_TOKEN
        if self.on_named is not None:
            self.on_named(token, caller.name)
        return caller

    def require(self, meta: Meta) -> None:
        """Raise USER_EMPTY or PERMISSION_DENIED if authentication is on and the caller is no user."""
        if self.auth.enabled:
            caller = self.caller(meta)
            if caller is None:
                raise errors.USER_EMPTY
            self.auth.check_exists(caller)

    def require_admin(self, meta: Meta) -> Caller:
        """Return a caller with the root role, or raise USER_EMPTY, USER_NOT_FOUND or PERMISSION_DENIED."""
        if not self.auth.enabled:
            return ANONYMOUS
        caller = self.caller(meta) or NOBODY
        self.auth.check_admin(caller)
        return caller

    def require_admin_token(self, token: str | None) -> Caller:
        """Like `require_admin`, for a client's token that another member has forwarded."""
        if not self.auth.enabled:
            return ANONYMOUS
        caller = NOBODY if token is None else self._named_by_token(token)
        self.auth.check_admin(caller)
        return caller

    def awaited_index(self, meta: Meta) -> int:
        """Return the index that must be applied before the token can be checked, or 0."""
        token = meta.token if self.auth.enabled else None
        return 0 if token is None else self.auth.tokens.index_of(token.removeprefix(BEARER))

    def _named_by_certificate(self, meta: Meta) -> Caller | None:
        if not self._trusts_certificates:
            return None
        name = meta.common_name
        if not name or meta.header(GATEWAY) is not None:
            return None
        return Caller(name, self.auth.revision)
