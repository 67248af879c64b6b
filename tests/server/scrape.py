"""Scrapes a server's metrics and parses them."""

from __future__ import annotations

import time
import urllib.request
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

import grpc
from google.protobuf.message import Message
from prometheus_client.parser import text_string_to_metric_families

from tests.interop.servers import Server

WAIT_SECONDS = 10
LATE_SECONDS = 2  # how far real etcd's counts may lag behind its answers


class Scrape:
    """One `/metrics` text, parsed strictly."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.families = {family.name: family for family in text_string_to_metric_families(text)}
        self.values = _values(text)

    def types(self) -> set[str]:
        return {line for line in self.text.splitlines() if line.startswith("# TYPE ")}

    def names(self) -> set[str]:
        return {line.split()[2] for line in self.types()}


def scrape(server: Server) -> Scrape:
    return scrape_url(server.client_url)


def scrape_url(url: str) -> Scrape:
    return Scrape(_fetch(url))


def _fetch(url: str) -> str:
    with urllib.request.urlopen(f"{url}/metrics", timeout=20) as response:
        return response.read().decode()


def _values(text: str) -> dict[str, float]:
    """Return each series' value. Prometheus's parser is too slow for a loop."""
    values: dict[str, float] = {}
    for line in text.splitlines():
        if not line.startswith("#"):
            series, _, value = line.rpartition(" ")
            assert series not in values, f"{series} is there twice"
            values[series] = float(value)
    return values


def scrape_until(server: Server, enough: Callable[[Scrape], bool]) -> Scrape:
    """Scrape until `enough` holds. Some events, such as the end of a stream, are counted a moment late."""
    until = time.monotonic() + WAIT_SECONDS
    while True:
        found = scrape(server)
        if enough(found) or time.monotonic() > until:
            return found


class Outcome(NamedTuple):
    """How a call ended, and by how much each number changed with it."""

    code: str
    text: str
    changes: tuple[int, ...]


def unary(server: Server, path: str, request: Message | bytes) -> tuple[str, str]:
    """Code and text of a call; `path` without its package, as "KV/Range"."""
    payload = request if isinstance(request, bytes) else request.SerializeToString()
    try:
        server.channel.unary_unary(f"/etcdserverpb.{path}")(payload, timeout=20)
    except grpc.RpcError as error:
        return error.code().name, error.details() or ""
    return "OK", ""


@dataclass(frozen=True, slots=True)
class Pair:
    """Real etcd and pyetcd."""

    go: Server
    ours: Server

    def changes(self, names: tuple[str, ...], act: Callable[[Server], object]) -> list[Outcome]:
        """Run `act` on both servers, and return each one's result and metric changes."""
        ours = _outcome(self.ours, names, act)
        return [_outcome(self.go, names, act, ours.changes), ours]


def _outcome(
    server: Server,
    names: tuple[str, ...],
    act: Callable[[Server], object],
    awaited: tuple[int, ...] | None = None,
) -> Outcome:
    """Run `act` and wait for the `awaited` changes, since etcd counts some after responding."""
    before = _values(_fetch(server.client_url))
    answer = act(server)
    code, text = answer if isinstance(answer, tuple) else (str(answer), "")
    deadline = time.monotonic() + LATE_SECONDS
    while True:
        after = _values(_fetch(server.client_url))
        changes = tuple(int(after[name] - before[name]) for name in names)
        if awaited in (None, changes) or time.monotonic() > deadline:
            return Outcome(code, text, changes)
