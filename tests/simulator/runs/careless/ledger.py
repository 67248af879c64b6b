"""The load of a careless run: new keys that name their incarnation, and linearizable reads of all of them.

A client talks to one machine, and believes it to be in the cluster that the operator means. So:

* A write is acknowledged under that cluster's ID.
* A read has every key that the incarnation had acknowledged or inherited, and none of another history.
"""

from __future__ import annotations

import asyncio
from collections import Counter

from pyetcd.proto.rpc_pb2 import PutRequest, PutResponse, RangeRequest, RangeResponse
from tests.simulator.runs.careless.estate import Estate
from tests.simulator.runs.careless.sites import VALUE, Data, Incarnation, Site
from tests.simulator.world.client import CallFailed, unary
from tests.simulator.world.surroundings import Surroundings

KV = "/etcdserverpb.KV/"
PREFIX, PREFIX_END = b"ledger/", b"ledger0"
PAUSE_SECONDS_MAX = 2.0
TIMEOUT_SECONDS = 2.0


class Ledger:
    """`run` is the client of one machine, and raises Violation."""

    def __init__(self, around: Surroundings, estate: Estate) -> None:
        self._around = around
        self._estate = estate
        self._count = 0
        self.outcomes: Counter[str] = Counter()

    async def run(self, site: Site) -> None:
        while True:
            await asyncio.sleep(self._around.chance.random() * PAUSE_SECONDS_MAX)
            # While the data is NONE, `rules` has yet to say whose member it is.
            if site.home is None or not site.serves or site.data is Data.NONE:
                continue
            ask = (
                self._read if self._estate.is_idle else self._around.chance.choice((self._write, self._read))
            )
            try:
                await ask(site, site.home)
            except CallFailed:
                self.outcomes["unknown"] += 1
            else:
                self.outcomes["done"] += 1

    async def _write(self, site: Site, home: Incarnation) -> None:
        self._count += 1
        key = PREFIX + f"{home}/{self._count:05}".encode()
        home.possible.add(key)
        request = PutRequest(key=key, value=VALUE)
        answer = await unary(
            self._around, site.client_address, KV + "Put", request, PutResponse, TIMEOUT_SECONDS
        )
        if answer.header.cluster_id != home.cluster_id:
            raise self._estate.violation(
                f"a write for {home} is acknowledged in another cluster by {site.name}"
            )
        home.due.append(key)
        site.served_at = self._estate.world.now

    async def _read(self, site: Site, home: Incarnation) -> None:
        count, request = len(home.due), RangeRequest(key=PREFIX, range_end=PREFIX_END, keys_only=True)
        answer = await unary(
            self._around, site.client_address, KV + "Range", request, RangeResponse, TIMEOUT_SECONDS
        )
        found, who = {each.key for each in answer.kvs}, f"{site.name} of the {home.origin} {home}"
        if foreign := found - home.possible:
            raise self._estate.violation(f"a read has a key of another history: {min(foreign)!r} at {who}")
        if lacking := set(home.due[:count]) - found:
            raise self._estate.violation(
                f"a linearizable read lacks an acknowledged key: {min(lacking)!r} at {who}"
            )
