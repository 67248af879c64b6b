"""The scenes that several subjects share."""

from __future__ import annotations

from bench.survey.cases import MEGABYTE, fill, grant, put
from bench.survey.side import Side
from pyetcd.proto.rpc_pb2 import AuthUserAddRequest

CLIENTS_MAX = 64  # the leases from 1 to this one exist, one for each client
TEN_THOUSAND, BIG = 10_000, 100_000  # keys under /ten/ and /big/


def store_some(side: Side) -> None:
    """Store the data of `small`. The keys under /ten/ come first, so their history begins at revision 2."""
    fill(side, b"/ten/", TEN_THOUSAND)
    grant(side, range(1, CLIENTS_MAX + 1))
    side.rpc.ask(put(b"/mb", MEGABYTE))
    fill(side, b"/k/", 1000)


def small(side: Side) -> None:
    """One member with 11,000 keys and a few leases."""
    side.serve()
    store_some(side)


def large(side: Side) -> None:
    """One member with 100,000 keys, of which a tenth has been put twice."""
    side.serve()
    fill(side, b"/big/", BIG)
    fill(side, b"/big/", BIG // 10)
    side.rpc.ask(put(b"/last"))


def crowded(side: Side) -> None:
    """One member with 20,000 leases, as many keys on one of them, and 300 users."""
    side.serve()
    grant(side, range(1, side.scaled(20_000) + 1))
    names = [f"user{number}" for number in range(side.scaled(300))]
    side.rpc.ask_all([AuthUserAddRequest(name=name, options={"no_password": True}) for name in names], 8)
    fill(side, b"/held/", 20_000, lease=1)


def empty(side: Side) -> None:
    """One member for cases that bring their own data."""
    side.serve()


def three(side: Side) -> None:
    """Three members, whose client talks to a follower."""
    side.serve("--election-timeout=3000", size=3)
    grant(side, range(1, CLIENTS_MAX + 1))
    fill(side, b"/k/", 1000)
