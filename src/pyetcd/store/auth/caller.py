"""The identity behind a request, taken from its token or certificate and stored with it in the log.

An entry's header carries the name and the auth revision (fields 2 and 3 of RequestHeader), so that every
member checks permissions for the same caller.
"""

from __future__ import annotations

from typing import Final

from pyetcd.proto.splice import field_bytes, field_varint


class Caller:
    """A user name and the auth revision at which it was identified. `encoded` has both as header fields."""

    __slots__ = ("encoded", "name", "revision")

    def __init__(self, name: str, revision: int) -> None:
        self.name = name
        self.revision = revision
        encoded = field_bytes(2, name.encode()) if name else b""
        self.encoded = encoded + field_varint(3, revision) if revision else encoded


NOBODY: Final = Caller("", 0)
"""Neither token nor certificate came with the request, or it is a member's own."""

ANONYMOUS: Final = Caller("", 1)
"""A client while authentication is off, where the leader must tell its command from a member's own."""

LEADERS_OWN: Final = (1 << 63) - 1
"""The auth revision of a leader's own entries, by which an archive tells them from root's requests.

Archives store it, so it must never change. All members, Go's too, only ask whether a revision is too old."""
