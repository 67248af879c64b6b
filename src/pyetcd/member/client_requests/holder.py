"""Checks whether the user of a call that lasts, such as a stream or a wait, still has the right to it."""

from __future__ import annotations

from collections.abc import Iterable

from pyetcd._native import Meta
from pyetcd.member.client_requests.callers import Callers
from pyetcd.proto import errors
from pyetcd.store.auth.caller import NOBODY, Caller


class Holder:
    """The user of one call. Each check raises the EtcdError that a new request would get.

    The first check with authentication on identifies the user. Later ones go by that name, so neither the
    token's expiry nor a change of other users and roles ends the call.
    """

    def __init__(self, identity: Callers, meta: Meta | None) -> None:
        self._auth = identity.auth
        self._identity = identity
        self._meta = meta
        self._caller: Caller | None = None
        self._has_token = meta is not None and meta.token is not None

    @property
    def is_known(self) -> bool:
        return self._caller is not None

    @property
    def is_deleted(self) -> bool:
        return self._caller is not None and self._auth.lacks(self._caller)

    def caller(self) -> Caller:
        """Check the login, and return the user at the current auth revision."""
        self.check_login()
        return Caller(self._name(), self._auth.revision) if self._auth.enabled else NOBODY

    def check_login(self) -> None:
        """Check that there is a user, and that no deletion or new password has ended its token."""
        if self._auth.enabled:
            self._name()
            if self._caller is not None:
                self._auth.check_exists(self._caller)

    def check_admin(self) -> None:
        if self._auth.enabled:
            self._auth.check_admin(Caller(self._name(), self._auth.revision))

    def check_read(self, key: bytes, range_end: bytes) -> None:
        if self._auth.enabled:
            access = self._auth.access_of(self._name())
            if access is None or not (access.is_root or access.reads.has_range(key, range_end)):
                raise errors.PERMISSION_DENIED

    def check_keys(self, keys: Iterable[bytes]) -> None:
        """Check the login, and that each key may be read."""
        if not self._auth.is_admin(self.caller()):
            for key in keys:
                self.check_read(key, b"")

    def check_write(self, key: bytes) -> None:
        self._auth.check_write(self.caller(), key, b"")

    def _name(self) -> str:
        caller = self._caller
        if caller is None:
            caller = None if self._meta is None else self._identity.caller(self._meta)
            if caller is None:
                raise errors.USER_EMPTY
            self._caller = caller
        elif self._has_token and self._auth.has_ended(caller):
            raise errors.INVALID_AUTH_TOKEN
        return caller.name
