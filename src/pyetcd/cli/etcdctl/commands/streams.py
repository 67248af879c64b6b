"""Makes server-streaming calls. As in clientv3, a call is retried only before its first response."""

from __future__ import annotations

from collections.abc import Iterator

from pyetcd._native import RpcError
from pyetcd.cli.etcdctl.connection.balancer import CallError
from pyetcd.cli.etcdctl.connection.client import REDIAL_SECONDS, Client
from pyetcd.cli.etcdctl.connection.watcher import NO_LEADER
from pyetcd.cli.etcdctl.session import Session
from pyetcd.cli.exits import ERROR, Exit
from pyetcd.net.dialing import NOT_CONNECTED, Deadline
from pyetcd.proto import lite
from pyetcd.proto.errors import RATE_EXCEEDED
from pyetcd.proto.retries import DEADLINE_EXCEEDED, TOO_LATE, TURNED_AWAY, UNAVAILABLE

RATE_PAUSE_SECONDS = 1.0  # the lowest rate is one request a second


def receive_all(
    session: Session, path: str, request: lite.Message, answer_type: str, *, needs_leader: bool
) -> Iterator[lite.Message]:
    """Send the request and yield each decoded response. Raise Exit if the stream fails."""
    try:
        for message in messages(session.client, path, request, session.deadline, needs_leader=needs_leader):
            yield lite.decode(answer_type, message)
    except CallError as error:
        raise Exit(ERROR, str(error)) from None


def waited_out(failure: CallError, deadline: Deadline) -> bool:
    """Pause if a call has exceeded a limit on the rate of requests. Return whether to repeat it."""
    if not failure.message.startswith(RATE_EXCEEDED):
        return False
    deadline.sleep(RATE_PAUSE_SECONDS)
    return not deadline.passed()


def messages(
    client: Client, path: str, request: lite.Message, deadline: Deadline, *, needs_leader: bool = False
) -> Iterator[bytes]:
    """Send the request and yield each encoded response. Raise CallError if the stream fails.

    With `needs_leader`, members without a leader are passed over. If all lack one, the call waits at one.
    """
    refusals_left = client.endpoint_count if needs_leader and client.has_others else 0
    payload = request.encode()
    received = False
    while True:
        try:
            stream = client.stream(path, deadline, has_leader=refusals_left > 0)
            stream.send(payload)
            stream.half_close()
            while True:
                message = stream.recv()
                if message is None:
                    return
                received = True
                yield message
        except RpcError as error:
            failure = CallError(error.code, error.message)
        except CallError as error:
            failure = error
        if failure.code == DEADLINE_EXCEEDED and deadline.passed():
            raise CallError(DEADLINE_EXCEEDED, TOO_LATE)
        if not received and waited_out(failure, deadline):
            continue
        unreached = failure.code == UNAVAILABLE and failure.message.startswith(NOT_CONNECTED)
        is_leaderless = refusals_left > 0 and failure.message == NO_LEADER
        if received or not (unreached or is_leaderless or failure.message == TURNED_AWAY):
            raise failure
        refusals_left -= is_leaderless
        client.next_endpoint()
        deadline.sleep(REDIAL_SECONDS[0])
        if deadline.passed():
            raise CallError(DEADLINE_EXCEEDED, TOO_LATE)
