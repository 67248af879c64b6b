"""Sends raft messages as single `POST /raft` requests when no stream is available.

At most `POSTS_MAX` requests are in flight and `QUEUE_MAX` messages wait. Further messages are refused, and
the caller reports that. Requests may be reordered, which raft tolerates.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from pyetcd._native import FAILED, RESPONSE
from pyetcd.base import logs
from pyetcd.member.peer.context import Link
from pyetcd.member.peer.headers import hex_id
from pyetcd.member.peer.posting import PostFailed, check_post_response
from pyetcd.member.peer.wire import BOUND_PATH, RAFT_PATH, reason_of
from pyetcd.net.urls import Url
from pyetcd.raft import Message, MessageType
from pyetcd.raft.codec import encode_message

NAME: Final = "pipeline"
POSTS_MAX = 4
QUEUE_MAX = 64
# etcd waits as long as the connection seems alive. A silent partition would then block every slot for
# minutes.
TIMEOUT_SECONDS: Final = 10.0
BYTES_PER_SECOND_MIN: Final = 1 << 20

_log = logs.get("peer")


class Pipeline:
    def __init__(self, link: Link) -> None:
        self._link = link
        self._headers = link.identity.post_headers("application/protobuf")
        self._waiting: deque[Message] = deque()
        self._posts: set[_Post] = set()
        self._stopped = False
        _log.info("started HTTP pipelining with remote peer", _fields(link))

    def put(self, message: Message) -> bool:
        """Send or queue a message. Return False if the queue is full."""
        if self._stopped:
            return True  # after a stop, messages are dropped without a report
        if len(self._posts) < POSTS_MAX:
            self._post(message)
        elif len(self._waiting) < QUEUE_MAX:
            self._waiting.append(message)
        else:
            return False
        return True

    def stop(self) -> None:
        """Drop the queued messages and abort the requests in flight."""
        self._stopped = True
        self._waiting.clear()
        for post in self._posts:
            self._link.wire.hang_up(post.call)
        self._posts.clear()
        _log.info("stopped HTTP pipelining with remote peer", _fields(self._link))

    def _post(self, message: Message) -> None:
        link = self._link
        url = link.picker.pick()
        body = encode_message(message)
        post = _Post(self, link, message, url, len(body))
        self._posts.add(post)
        post.call = link.wire.dial(
            url,
            "POST",
            _path_of(message),
            self._headers,
            post,
            body=body,
            timeout_seconds=TIMEOUT_SECONDS + len(body) / BYTES_PER_SECOND_MIN,
        )

    def ended(self, post: _Post, error: PostFailed | None) -> None:
        """Record a request's outcome and start the next one."""
        self._posts.discard(post)
        link, to = self._link, post.message.to
        is_snapshot = post.message.type == MessageType.MsgSnap
        if error is None:
            link.status.activate()
            link.counters.sent_bytes += post.size
            if is_snapshot:
                link.raft.report_snapshot(to, True)
        else:
            link.picker.unreachable(post.url)
            link.status.deactivate(NAME, "write", str(error))
            link.counters.sent_failures += 1
            link.raft.report_unreachable(to)
            if is_snapshot:
                link.raft.report_snapshot(to, False)
            # The refusal of a relayed message is about the member that it came from.
            if error.removed and post.message.from_ == link.identity.local_id:
                link.raft.member_removed()
        if self._waiting and not self._stopped:
            self._post(self._waiting.popleft())


class _Post:
    """Handles the events of one request."""

    __slots__ = ("_link", "_pipeline", "call", "message", "size", "url")

    def __init__(self, pipeline: Pipeline, link: Link, message: Message, url: Url, size: int) -> None:
        self._pipeline = pipeline
        self._link = link
        self.message = message
        self.url = url
        self.size = size
        self.call = 0

    def on_event(self, kind: int, payload: object) -> None:
        link = self._link
        error: PostFailed | None = None
        if kind == RESPONSE:
            url = self.url.text + _path_of(self.message)
            try:
                check_post_response(payload, url, link.id, link.identity.cluster_id)  # type: ignore[arg-type]
            except PostFailed as failed:
                error = failed.with_traceback(None)  # which would hold this frame in a cycle
        elif kind == FAILED:
            error = PostFailed(reason_of(payload))
        else:
            return
        self._pipeline.ended(self, error)


def _path_of(message: Message) -> str:
    return BOUND_PATH if message.is_bound_proposal else RAFT_PATH


def _fields(link: Link) -> logs.Fields:
    return {"local-member-id": hex_id(link.identity.local_id), "remote-peer-id": hex_id(link.id)}
