"""The peer requests by which a member asks the leader for a new ID.

    GET  /pyetcd/autopilot/          200 if the member runs the autopilot
    POST /pyetcd/autopilot/plea      from the claimant. The leader says what it is doing or waiting for.
    POST /pyetcd/autopilot/confirm   from the leader, to the claimant's peer URL, with the plea's secret

As for all peer requests, the port's TLS decides who may send them. No user is involved. The confirmation
proves that the plea comes from the process at that URL, and that it still stands. So no late or mistaken plea
removes a member that is well.
"""

from __future__ import annotations

import asyncio
import hmac
import json
import shlex
from collections.abc import Awaitable, Callable, Iterable
from typing import Final, NamedTuple

from pyetcd.autopilot.decisions import Claimant
from pyetcd.net.urls import UrlError, parse_url, parse_urls
from pyetcd.peer.calls import AUTOPILOT, Requests
from pyetcd.peer.port import Response
from pyetcd.peer.replies import TEXT
from pyetcd.peer.wire import Unreachable

PLEA: Final = AUTOPILOT + "plea"
CONFIRM: Final = AUTOPILOT + "confirm"
ANSWER_SECONDS = 2.0
CONFIRM_SECONDS = 10.0  # it includes a sync
ANSWER_BYTES_MAX: Final = 1000

OK: Final = 200
NOT_LEADER: Final = 409
OFF: Final = 412
WITHOUT_AUTOPILOT: Final = (OFF, 404)  # the second is Go's answer


class Plea(NamedTuple):
    claimant: Claimant
    secret: str

    def encoded(self) -> bytes:
        name, urls, lost_id = self.claimant
        return json.dumps({"name": name, "peerURLs": urls, "lostID": lost_id, "secret": self.secret}).encode()

    @staticmethod
    def decoded(body: bytes) -> Plea | None:
        """Return None if the body is no plea."""
        try:
            match json.loads(body):
                case {"name": str(name), "peerURLs": list(urls), "lostID": int(id), "secret": str(secret)}:
                    if urls and all(isinstance(url, str) for url in urls) and secret.isascii():
                        return Plea(Claimant(name, tuple(url.text for url in parse_urls(urls)), id), secret)
        except (ValueError, RecursionError, UrlError):
            pass
        return None

    async def send(self, requests: Requests, urls: Iterable[str]) -> str:
        """Send it to all these peers, and return the most telling answer."""
        answers = await asyncio.gather(*(ask(requests, url, "POST", PLEA, self.encoded()) for url in urls))
        by_status = dict(answers)
        if told := by_status.get(OK) or by_status.get(NOT_LEADER):
            return told
        if any(status in by_status for status in WITHOUT_AUTOPILOT):
            command = shlex.join(("etcdctl", "member", "replace", self.claimant.name))
            return f"no member that answers runs the autopilot; run {command}"
        return "no other member answers; start them, or check --initial-cluster and the peers' certificates"

    async def confirmation(self, body: bytes, commit: Callable[[], Awaitable[object]]) -> Response:
        """Answer the leader's question whether this plea stands. `commit` runs before a yes."""
        if not hmac.compare_digest(body, self.secret.encode()):
            return text(412, "that is not this member's plea")
        await commit()
        return text(OK, "confirmed")


async def is_confirmed(requests: Requests, urls: Iterable[str], plea: Plea) -> bool:
    for url in urls:
        if await ask(requests, url, "POST", CONFIRM, plea.secret.encode(), CONFIRM_SECONDS) == (
            OK,
            "confirmed",
        ):
            return True
    return False


async def ask(
    requests: Requests, url: str, method: str, path: str, body: bytes = b"", seconds: float = ANSWER_SECONDS
) -> tuple[int, str]:
    """Return the status and the text of the response, or the status 0 if there is none."""
    try:
        response = await requests.request(parse_url(url), method, path, (), body, timeout_seconds=seconds)
    except (Unreachable, UrlError):
        return 0, ""
    return response.status, response.body[:ANSWER_BYTES_MAX].decode("utf-8", "replace")


def text(status: int, sentence: str) -> Response:
    return status, TEXT, sentence.encode("utf-8", "replace")
