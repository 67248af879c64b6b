"""Makes sure that `snapshot save` does not take old data from a member that its cluster has left behind.

A linearizable read brings the member up to date. If that fails, the quorum may be lost, and then an operator
needs this member's data. So the backup is refused only if another member still serves.
"""

from __future__ import annotations

from contextlib import closing, suppress
from copy import copy
from itertools import compress

from pyetcd.cli.etcdctl import notes
from pyetcd.cli.etcdctl.connection.balancer import CallError
from pyetcd.cli.etcdctl.connection.client import Client
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import INTERRUPTED, Exit
from pyetcd.net.dialing import Deadline
from pyetcd.proto import errors, lite

READ_SECONDS = 5.0  # after a disaster, a longer --command-timeout would only be waited out
MEMBER_LIST, RANGE = "/etcdserverpb.Cluster/MemberList", "/etcdserverpb.KV/Range"
# A member checks a read's permission only once it is up to date.
CHECKED_LAST = (errors.USER_EMPTY.message, errors.PERMISSION_DENIED.message, errors.AUTH_OLD_REVISION.message)


def bring_up_to_date(client: Client, seconds: float | None) -> Deadline:
    """Let the member catch up, and return the deadline for its snapshot. Raise Exit if it is left behind.

    The wait for the member counts against `seconds`, but not that for a quorum.
    """
    deadline = Deadline(seconds)
    request, answer_type = lite.Message("etcdserverpb.MemberListRequest"), "etcdserverpb.MemberListResponse"
    try:
        listed = client.call(MEMBER_LIST, request, answer_type, deadline, reads=True)
    except CallError:
        if deadline.passed():
            return deadline
        listed = lite.Message(answer_type)  # a learner lists no members
    if why := _doubt(client):
        serving = _serving_url(client.settings, listed)
        if not serving:
            message = "no quorum confirms that the snapshot has all writes"
            notes.warn(message, {"error": why}, caller="snapshot/v3_snapshot.go:96")
        elif why := _doubt(client):  # the quorum may have returned meanwhile
            raise Exit(
                INTERRUPTED,
                f"{client.settings.endpoints[0]} confirms no read ({why}), so its snapshot may lack writes: "
                f"take it from {serving}, if that is still a member, or pass --consistency=s",
            )
    return Deadline(seconds)


def _serving_url(settings: Settings, listed: lite.Message) -> str:
    """Return the client URL of another member that is up to date, or an empty string."""
    from concurrent.futures import ThreadPoolExecutor

    header, anonymous = listed.child("header"), copy(settings)
    anonymous.password = anonymous.token = ""  # the user has not named these URLs, so they get no secret

    def serves(url: str) -> bool:
        with suppress(Exit), closing(Client(anonymous, [url], logger="")) as other:
            return not _doubt(other, header.number("cluster_id"))
        return False  # the URL cannot be dialled with these settings

    others = [each for each in listed.children("members") if each.number("ID") != header.number("member_id")]
    urls = [url for each in others for url in each.texts("clientURLs")]
    with ThreadPoolExecutor() as pool:
        return next(compress(urls, pool.map(serves, urls)), "")


def _doubt(client: Client, cluster_id: int = 0) -> str:
    """Make a linearizable read. Return why the member may not be up to date, or an empty string."""
    request = lite.Message("etcdserverpb.RangeRequest", key=b"\0")
    deadline = Deadline(min(client.settings.command_timeout, READ_SECONDS))
    try:
        answer = client.call(RANGE, request, "etcdserverpb.RangeResponse", deadline, reads=True)
    except CallError as error:
        return "" if error.message in CHECKED_LAST else error.message
    return (
        "" if cluster_id in (0, answer.child("header").number("cluster_id")) else "it is in another cluster"
    )
