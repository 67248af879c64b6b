"""Interprets the response to a posted raft message or snapshot."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from pyetcd.base import logs
from pyetcd.base.logs import quote
from pyetcd.member.peer.headers import CLUSTER_ID_MISMATCH, INCOMPATIBLE_VERSION, header, hex_id

if TYPE_CHECKING:
    from pyetcd._native import HttpResponse

# Only pyetcd before 0.8.0 sends a 403. With this text, it means that another member now has the URL.
MISMATCH: Final = b"to mismatch member"
REMOVED: Final = "the member has been permanently removed from the cluster"

_log = logs.get("peer")


class PostFailed(Exception):
    """A POST failed, with etcd's text. `removed` means that we have been removed from the cluster."""

    def __init__(self, text: str, removed: bool = False) -> None:
        super().__init__(text)
        self.removed = removed


def check_post_response(response: HttpResponse, url: str, to: int, cluster_id: int) -> None:
    """Raise PostFailed unless the peer has processed the message."""
    status = response.status
    if status == HTTPStatus.NO_CONTENT:
        return
    if status == HTTPStatus.FORBIDDEN and MISMATCH not in response.body:
        raise PostFailed(REMOVED, removed=True)
    if status != HTTPStatus.PRECONDITION_FAILED:
        raise PostFailed(f"unexpected http status {status_text(status)} while posting to {quote(url)}")
    body = response.body.decode("utf-8", "replace")
    text = body.removesuffix("\n")
    if text == INCOMPATIBLE_VERSION:
        _log.error("request sent was ignored by peer", {"remote-peer-id": hex_id(to)})
        raise PostFailed(text)
    if text == CLUSTER_ID_MISMATCH:
        _log.error(
            "request sent was ignored due to cluster ID mismatch",
            {
                "remote-peer-id": hex_id(to),
                "remote-peer-cluster-id": header(response.headers, "x-etcd-cluster-id"),
                "local-member-cluster-id": hex_id(cluster_id),
            },
        )
        raise PostFailed(text)
    raise PostFailed(f"unhandled error {quote(body)} when precondition failed")


def status_text(status: int) -> str:
    """Return the reason phrase, which is empty for an unknown status."""
    try:
        return HTTPStatus(status).phrase
    except ValueError:
        return ""
