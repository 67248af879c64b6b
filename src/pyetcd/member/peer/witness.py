"""The header by which a follower binds a request for a time to live to its term. Go etcd ignores it.

It has the follower's ID and its term, in hexadecimal. The leader treats it as it does the term of a request
for a read index (see docs/internals/safety.md).
"""

from __future__ import annotations

from typing import Final, NamedTuple

from pyetcd.member.peer.headers import Headers, header, hex_id, parse_id

WITNESS: Final = "x-pyetcd-witness"


class Witness(NamedTuple):
    """A member that had voted in no later term than this one when it sent its request."""

    id: int
    term: int

    def headers(self) -> Headers:
        return ((WITNESS, f"{hex_id(self.id)} {self.term:x}"),)


def parse_witness(headers: Headers) -> Witness | None:
    """Return None if the header is missing or malformed."""
    id_text, _, term_text = header(headers, WITNESS).partition(" ")
    id, term = parse_id(id_text), parse_id(term_text)
    return Witness(id, term) if id and term else None
