"""Makes sure that `snapshot save` does not take old data from a member that its cluster has left behind.

A linearizable read brings the member up to date. If that fails, the quorum may be lost, and then an operator
needs this member's data. So the backup is refused only if the read goes unanswered, and another member of the
same cluster still serves. A refusal of the read shows neither.
"""

from __future__ import annotations

from contextlib import closing, suppress
from copy import copy
from itertools import compress

from pyetcd.cli.etcdctl import notes
from pyetcd.cli.etcdctl.commands.streams import waited_out
from pyetcd.cli.etcdctl.connection.balancer import CallError
from pyetcd.cli.etcdctl.connection.client import Client
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import INTERRUPTED, Exit
from pyetcd.net.dialing import Deadline
from pyetcd.proto import errors, lite
from pyetcd.proto.retries import DEADLINE_EXCEEDED, UNAVAILABLE

READ_SECONDS = 5.0  # after a disaster, a longer --command-timeout would only be waited out
UNANSWERED = (DEADLINE_EXCEEDED, UNAVAILABLE)
# A member checks a read's permission only once it is up to date.
CHECKED_LAST = (errors.USER_EMPTY.message, errors.PERMISSION_DENIED.message, errors.AUTH_OLD_REVISION.message)


def bring_up_to_date(client: Client, seconds: float | None) -> Deadline:
    """Let the member catch up, and return the deadline for its snapshot. Raise Exit if it is left behind.

    The wait for the member counts against `seconds`, but not that for a quorum.
    """
    deadline = Deadline(seconds)
    try:
        listed = _ask(client, "Cluster/MemberList", deadline)
    except CallError:
        if deadline.passed():
            return deadline
        listed = lite.Message("etcdserverpb.MemberListResponse")  # a learner lists no members
    doubt = _doubt(client)
    if doubt and doubt.code in UNANSWERED and (serving := _serving_url(client.settings, listed)):
        doubt = _doubt(client)  # the quorum may have returned meanwhile
        if doubt and doubt.code in UNANSWERED:
            raise Exit(
                INTERRUPTED,
                f"{client.settings.endpoints[0]} confirms no read ({doubt.message}), so its snapshot may "
                f"lack writes: take it from {serving}, if that is still a member, or pass --consistency=s",
            )
    if doubt:
        message = "no quorum confirms that the snapshot has all writes"
        notes.warn(message, {"error": doubt.message}, caller="snapshot/v3_snapshot.go:96")
    return Deadline(seconds)


def _serving_url(settings: Settings, listed: lite.Message) -> str:
    """Return the client URL of another member that is up to date, or an empty string."""
    from concurrent.futures import ThreadPoolExecutor

    header, anonymous = listed.child("header"), copy(settings)
    anonymous.password = anonymous.token = ""  # the user has not named these URLs, so they get no secret

    def serves(url: str) -> bool:
        with suppress(Exit, CallError), closing(Client(anonymous, [url], logger="")) as other:
            return _cluster_served_by(other) == header.number("cluster_id")
        return False

    others = [each for each in listed.children("members") if each.number("ID") != header.number("member_id")]
    urls = [url for each in others for url in each.texts("clientURLs")]
    with ThreadPoolExecutor() as pool:
        return next(compress(urls, pool.map(serves, urls)), "")


def _doubt(client: Client) -> CallError | None:
    """Make a linearizable read. Return its error, unless the member is up to date."""
    try:
        _read(client, _read_deadline(client))
    except CallError as error:
        return error
    return None


def _cluster_served_by(client: Client) -> int:
    """Return the cluster ID of a member that is up to date. Raise CallError if it is not."""
    deadline = _read_deadline(client)
    # An error has no header, and AuthStatus needs no login.
    answer = _read(client, deadline) or _ask(client, "Auth/AuthStatus", deadline)
    return answer.child("header").number("cluster_id")


def _read_deadline(client: Client) -> Deadline:
    return Deadline(min(client.settings.command_timeout, READ_SECONDS))


def _read(client: Client, deadline: Deadline) -> lite.Message | None:
    """Make a linearizable read. Return None if only the permission is lacking. Raises CallError."""
    try:
        return _ask(client, "KV/Range", deadline, key=b"\0")
    except CallError as error:
        if error.message in CHECKED_LAST:
            return None
        raise


def _ask(client: Client, method: str, deadline: Deadline, **fields: bytes) -> lite.Message:
    """Make a call, and wait out a limit on the rate of requests. Raises CallError."""
    kind = f"etcdserverpb.{method.partition('/')[2]}"
    request = lite.Message(f"{kind}Request", **fields)
    while True:
        try:
            return client.call(f"/etcdserverpb.{method}", request, f"{kind}Response", deadline, reads=True)
        except CallError as error:
            if not waited_out(error, deadline):
                raise
