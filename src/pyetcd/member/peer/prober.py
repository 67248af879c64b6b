"""Measures a peer's round-trip time and clock drift with `GET /raft/probing` every four seconds.

etcd runs two probers, one for each of its HTTP clients. We run one and log under both names, because
operators search for either. The results affect no decision.

Open connections hide a name server that has failed, until a member restarts. So a peer that has a host name
is also dialled anew from time to time.
"""

from __future__ import annotations

import asyncio
import json
import re
from datetime import datetime
from typing import TYPE_CHECKING, Final

from pyetcd.base import logs
from pyetcd.base.logs import duration
from pyetcd.member.peer.clock import parse_time, wall_time
from pyetcd.member.peer.context import Link
from pyetcd.member.peer.counters import observe
from pyetcd.member.peer.headers import hex_id
from pyetcd.member.peer.posting import status_text
from pyetcd.member.peer.wire import Unreachable
from pyetcd.net.urls import Url

if TYPE_CHECKING:
    from pyetcd._native import HttpResponse

PROBING_PATH: Final = "/raft/probing"
INTERVAL_SECONDS: Final = 4.0
TIMEOUT_SECONDS: Final = 5.0
REPORT_ERROR_SECONDS: Final = 5.0
REPORT_SECONDS: Final = 30.0
LOOKUP_SECONDS: Final = 30.0
DRIFT_SECONDS_MAX: Final = 1.0
NAMES: Final = ("ROUND_TRIPPER_SNAPSHOT", "ROUND_TRIPPER_RAFT_MESSAGE")
_WEIGHT: Final = 0.125  # of the newest sample in the moving average
_ADDRESS: Final = re.compile(r"[0-9.]*|.*:.*")  # of IPv4 or IPv6

_log = logs.get("peer")


class Prober:
    """Probes one peer from construction until `stop`."""

    def __init__(self, link: Link, urls: tuple[Url, ...]) -> None:
        self._link = link
        self._urls = urls
        self._pinned = 0
        self.healthy = False
        self.error: str | None = None
        self.round_trip_seconds = 0.0
        self.drift_seconds = 0.0
        self._task = link.loop.create_task(self._run())
        self._timer = link.loop.call_later(REPORT_ERROR_SECONDS, self._report)

    def stop(self) -> asyncio.Task[None]:
        """Stop probing, and return the task that the caller must await."""
        self._timer.cancel()
        self._task.cancel()
        return self._task

    async def _run(self) -> None:
        loop = self._link.loop
        due = looked_up_at = loop.time()
        while True:
            due = max(due + INTERVAL_SECONDS, loop.time())
            await asyncio.sleep(due - loop.time())
            started = loop.time()
            error = await self._probe(started)
            self.error, self.healthy = error, error is None
            if error is not None:
                self._pinned = (self._pinned + 1) % len(self._urls)
            if self._link.counters.lookup_failing or started >= looked_up_at + LOOKUP_SECONDS:
                looked_up_at = started
                await self._check_lookup(self._urls[self._pinned])

    async def _check_lookup(self, url: Url) -> None:
        """Note whether a URL's host name can be resolved now, and log when that ceases."""
        link = self._link
        failure = ""
        if not url.is_unix and not _ADDRESS.fullmatch(url.hostname):
            try:
                await link.wire.connect_anew(url, PROBING_PATH, TIMEOUT_SECONDS)
            except Unreachable as error:
                failure = str(error) if error.is_failed_lookup else ""
        if failure and not link.counters.lookup_failing:
            _log.warn(
                "failed to look up a peer's name", {"remote-peer-id": hex_id(link.id), "error": failure}
            )
        link.counters.lookup_failing = int(bool(failure))
        link.counters.failed_lookups += bool(failure)

    async def _probe(self, started: float) -> str | None:
        """Probe once. Return an error text, or None on success."""
        url = self._urls[self._pinned]
        try:
            response = await self._link.wire.request(
                url, "GET", PROBING_PATH, timeout_seconds=TIMEOUT_SECONDS
            )
        except Unreachable as error:
            return str(error)
        if response.status != 200:
            status = f"{response.status} {status_text(response.status)}"
            return f"got unexpected HTTP status code {status} from {url.text}{PROBING_PATH}"
        now = _their_time(response)
        if isinstance(now, str):
            return now
        took = self._link.loop.time() - started
        last = self.round_trip_seconds or took
        self.round_trip_seconds = (1 - _WEIGHT) * last + _WEIGHT * took
        self.drift_seconds = (wall_time() - now).total_seconds() - self.round_trip_seconds / 2
        return None

    def _report(self) -> None:
        fields: dict[str, object] = {"remote-peer-id": hex_id(self._link.id)}
        rtt = duration(self.round_trip_seconds)
        error = {} if self.error is None else {"error": self.error}
        for name in NAMES:
            who = {"round-tripper-name": name, **fields}
            if not self.healthy:
                _log.warn("prober detected unhealthy status", {**who, "rtt": rtt, **error})
            if self.drift_seconds > DRIFT_SECONDS_MAX:
                drift = duration(self.drift_seconds)
                _log.warn("prober found high clock drift", {**who, "clock-drift": drift, "rtt": rtt, **error})
            observe(self._link.counters.round_trip_seconds, self.round_trip_seconds)
        wait = REPORT_SECONDS if self.healthy else REPORT_ERROR_SECONDS
        self._timer = self._link.loop.call_later(wait, self._report)


def _their_time(response: HttpResponse) -> datetime | str:
    """Return the peer's time, or an error text."""
    try:
        answer = json.loads(response.body)
    except (ValueError, RecursionError) as error:
        return f"invalid probing answer: {error}"
    if not isinstance(answer, dict) or answer.get("OK") is not True:
        return "probing answer is not OK"
    now = parse_time(str(answer.get("Now")))
    return "probing answer has no time" if now is None else now


def probing_answer() -> bytes:
    """Build the body of our response to a probe."""
    return json.dumps({"OK": True, "Now": wall_time().isoformat()}, separators=(",", ":")).encode() + b"\n"
