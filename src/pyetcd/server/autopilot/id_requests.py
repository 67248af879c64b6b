"""The peer requests by which a member asks the leader for a new ID.

    GET  /pyetcd/autopilot/          200 if the member can heal others, and 410 if it waits without data
    POST /pyetcd/autopilot/plea      from the applicant. The leader says what it is doing or waiting for.
    POST /pyetcd/autopilot/confirm   from the leader, to the applicant's peer URL, with the request's secret
    GET  /pyetcd/autopilot/fitness   from the leader to a learner: 425 and the reason if it must not vote yet

As for all peer requests, the port's TLS decides who may send them. No user is involved, so without a
certificate a request achieves less (`decisions.unvouched`). The confirmation proves that it comes from the
process at that URL, and that it still stands. So no late or mistaken request removes a member that is well.
"""

from __future__ import annotations

import asyncio
import json
import shlex
from collections.abc import Iterable
from contextlib import suppress
from typing import Final, NamedTuple

from pyetcd.member.peer.etcd_calls import Requests
from pyetcd.member.peer.port import Response
from pyetcd.member.peer.protocol import AUTOPILOT
from pyetcd.member.peer.replies import TEXT
from pyetcd.member.peer.wire import Unreachable
from pyetcd.net.urls import UrlError, parse_url
from pyetcd.store.cluster.claim import Applicant, applicant_of

ID_REQUEST: Final = AUTOPILOT + "plea"
CONFIRM: Final = AUTOPILOT + "confirm"
FITNESS: Final = AUTOPILOT + "fitness"
ANSWER_SECONDS = 2.0
CONFIRM_SECONDS = 10.0  # it includes a sync
ANSWER_BYTES_MAX: Final = 1000

OK: Final = 200
NOT_LEADER: Final = 409
EMPTY: Final = 410
OFF: Final = 412
TOO_EARLY: Final = 425
WITHOUT_AUTOPILOT: Final = (OFF, 404)  # the second is Go's answer
CONFIRMED: Final = (OK, "confirmed")


class IdRequest(NamedTuple):
    """A request for a new member ID. The leader sends `secret` back to have the request confirmed."""

    applicant: Applicant
    secret: str

    def encoded(self) -> bytes:
        return json.dumps({**self.applicant.fields(), "secret": self.secret}).encode()

    @staticmethod
    def decoded(body: bytes) -> IdRequest | None:
        """Parse a request's body, or return None if it is not valid."""
        with suppress(ValueError, RecursionError):
            fields = json.loads(body)
            match fields:
                case {"secret": str(secret)} if secret.isascii():
                    applicant = applicant_of(fields)
                    if applicant is not None:
                        return IdRequest(applicant, secret)
        return None

    async def send(self, requests: Requests, urls: Iterable[str]) -> str:
        """Send the request until a peer accepts it, and return the most informative answer.

        The peers are asked one after the other, so that only one of them takes the leadership.
        """
        answers: dict[int, str] = {}
        for url in urls:
            status, answer = await ask(requests, url, "POST", ID_REQUEST, body=self.encoded())
            answers[status] = answer
            if status == OK:
                break
        command = shlex.join(("etcdctl", "member", "replace", self.applicant.name))
        unable = f"no member that answers runs the autopilot; run {command}"
        return answers.get(OK) or answers.get(NOT_LEADER) or unable


async def is_confirmed(requests: Requests, urls: Iterable[str], id_request: IdRequest) -> bool:
    """Ask the applicant to confirm its request, and return whether it did so at one of its peer URLs."""
    for url in urls:
        answer = await ask(
            requests, url, "POST", CONFIRM, body=id_request.secret.encode(), seconds=CONFIRM_SECONDS
        )
        if answer == CONFIRMED:
            return True
    return False


async def why_unfit(requests: Requests, urls: Iterable[str]) -> str:
    """Ask a learner why it must not vote yet. One that does not know the question, as Go's, has no reason."""
    for url in urls:
        status, answer = await ask(requests, url, "GET", FITNESS, seconds=CONFIRM_SECONDS)
        if status:
            is_unfit = status == TOO_EARLY or status >= 500  # a proxy may give up on a slow learner
            return (answer or f"it answers with the status {status}") if is_unfit else ""
    return "it does not answer"


async def are_empty(requests: Requests, urls: Iterable[str]) -> bool:
    """Return whether all these peers answer that they have no data."""
    answers = await asyncio.gather(*(ask(requests, url, "GET", AUTOPILOT) for url in urls))
    return all(status == EMPTY for status, _ in answers)


async def ask(
    requests: Requests, url: str, method: str, path: str, body: bytes = b"", seconds: float = ANSWER_SECONDS
) -> tuple[int, str]:
    """Send a request to a peer. Return the response's status and text, or the status 0 if there is none."""
    try:
        response = await requests.request(parse_url(url), method, path, (), body, timeout_seconds=seconds)
    except Unreachable, UrlError:
        return 0, ""
    return response.status, response.body[:ANSWER_BYTES_MAX].decode("utf-8", "replace")


def text(status: int, sentence: str) -> Response:
    """Build a response in plain text."""
    return status, TEXT, sentence.encode("utf-8", "replace")
