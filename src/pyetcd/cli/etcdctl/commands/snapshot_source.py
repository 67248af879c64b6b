"""Makes sure that `snapshot save` does not take old data from a member that its cluster has left behind.

A linearizable read brings the member up to date. If that fails, the quorum may be lost, and then an operator
needs this member's data. So the backup is refused only if another member still serves.
"""

from __future__ import annotations

from contextlib import closing
from copy import copy

from pyetcd.cli.etcdctl import notes
from pyetcd.cli.etcdctl.connection.balancer import CallError
from pyetcd.cli.etcdctl.connection.client import Client
from pyetcd.cli.exits import INTERRUPTED, Exit
from pyetcd.net.dialing import Deadline
from pyetcd.proto import lite
from pyetcd.proto.retries import DEADLINE_EXCEEDED, UNAVAILABLE

READ_SECONDS = 5.0  # after a disaster, a longer --command-timeout would only be waited out


def bring_up_to_date(client: Client, seconds: float | None) -> Deadline:
    """Let the member catch up, and return the deadline for its snapshot. Raise Exit if it is left behind.

    The wait for a quorum does not count against `seconds`. Other errors are left to the snapshot's own call.
    """
    deadline = Deadline(seconds)
    request = lite.Message("etcdserverpb.MemberListRequest")
    try:
        listed = client.call(
            "/etcdserverpb.Cluster/MemberList",
            request,
            "etcdserverpb.MemberListResponse",
            deadline,
            reads=True,
        )
    except CallError:
        return deadline
    header = listed.child("header")
    others = [each for each in listed.children("members") if each.number("ID") != header.number("member_id")]
    if not others:
        return deadline
    try:
        _read(client)
    except CallError as error:
        if error.code in (UNAVAILABLE, DEADLINE_EXCEEDED):
            urls = [url for each in others for url in each.texts("clientURLs")]
            _refuse_if_one_serves(client, urls, header.number("cluster_id"))
            fields: dict[str, str | int] = {"error": str(error)}
            notes.warn(
                "no quorum confirms that the snapshot has all writes",
                fields,
                caller="snapshot/v3_snapshot.go:96",
            )
    return Deadline(seconds)


def _refuse_if_one_serves(client: Client, urls: list[str], cluster_id: int) -> None:
    from concurrent.futures import ThreadPoolExecutor

    # The user has not named these endpoints, so they get no secret. A login needs a quorum anyway.
    anonymous = copy(client.settings)
    anonymous.password = anonymous.token = ""

    def serves(url: str) -> bool:
        try:
            with closing(Client(anonymous, [url], logger="")) as other:
                return _read(other) == cluster_id
        except CallError, Exit:
            return False

    with ThreadPoolExecutor() as pool:
        serving = [url for url, is_serving in zip(urls, pool.map(serves, urls), strict=True) if is_serving]
    if serving:
        raise Exit(
            INTERRUPTED,
            f"{client.settings.endpoints[0]} is cut off or lags, so its snapshot may lack writes: "
            f"take it from {serving[0]}, or pass --consistency=s to save the old data",
        )


def _read(client: Client) -> int:
    """Make a linearizable read, and return the cluster's ID. Raises CallError."""
    request = lite.Message("etcdserverpb.RangeRequest", key=b"\0")
    deadline = Deadline(min(client.settings.command_timeout, READ_SECONDS))
    answer = client.call(
        "/etcdserverpb.KV/Range", request, "etcdserverpb.RangeResponse", deadline, reads=True
    )
    return answer.child("header").number("cluster_id")
