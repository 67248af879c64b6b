"""`member list`, `add`, `remove`, `update`, `promote`, and `move-leader`."""

from __future__ import annotations

from pyetcd.base import gotext
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.commands.kv import serializable
from pyetcd.cli.etcdctl.connection.balancer import CallError
from pyetcd.cli.etcdctl.connection.client import Client
from pyetcd.cli.etcdctl.formats.output import emit
from pyetcd.cli.etcdctl.session import Session, printer_for
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import BAD_ARGS, ERROR, Exit
from pyetcd.net.dialing import Deadline
from pyetcd.net.passwords import password_refusal
from pyetcd.net.urls import UrlError, parse_urls
from pyetcd.proto.lite import Message

MAINTENANCE = "/etcdserverpb.Maintenance"


def list_members(call: Invocation) -> None:
    # As in etcdctl, the error message names the default instead of the bad value.
    local = serializable(call.text("consistency"), "l")
    session = Session(call)
    answer = session.call(
        "/etcdserverpb.Cluster/MemberList",
        Message("etcdserverpb.MemberListRequest", linearizable=not local),
        "etcdserverpb.MemberListResponse",
        reads=True,
    )
    session.printer.member_list(answer)


def add(call: Invocation) -> None:
    if refusal := password_refusal("an argument", call.args):
        raise Exit(ERROR, refusal)
    urls = _peer_urls(call)
    session = Session(call)
    _check_urls(urls)
    answer = session.call(
        "/etcdserverpb.Cluster/MemberAdd",
        Message("etcdserverpb.MemberAddRequest", peerURLs=urls, isLearner=call.on("learner")),
        "etcdserverpb.MemberAddResponse",
    )
    new = answer.child("member").number("ID")
    session.printer.member_change("add", new, answer)
    if session.settings.format == "simple":
        _print_configuration(call, new, answer)


def _print_configuration(call: Invocation, new: int, answer: Message) -> None:
    """Print the environment variables that the new member needs."""
    name = call.args[0]
    cluster = [
        f"{name if member.number('ID') == new else member.text('name')}={url}"
        for member in answer.children("members")
        for url in member.texts("peerURLs")
    ]
    emit(f"\nETCD_NAME={gotext.quote(name)}\n")
    emit(f"ETCD_INITIAL_CLUSTER={gotext.quote(','.join(cluster))}\n")
    emit(f"ETCD_INITIAL_ADVERTISE_PEER_URLS={gotext.quote(call.text('peer-urls'))}\n")
    emit('ETCD_INITIAL_CLUSTER_STATE="existing"\n')


def remove(call: Invocation) -> None:
    _change(call, "remove", "MemberRemove", [])


def update(call: Invocation) -> None:
    member = _member_id(call)
    _change(call, "update", "MemberUpdate", _peer_urls(call), member)


def promote(call: Invocation) -> None:
    _change(call, "promote", "MemberPromote", [])


def _change(call: Invocation, what: str, method: str, urls: list[str], member: int | None = None) -> None:
    member = _member_id(call) if member is None else member
    session = Session(call)
    request = Message(f"etcdserverpb.{method}Request", ID=member)
    if urls:
        _check_urls(urls)
        request.values["peerURLs"] = urls
    answer = session.call(f"/etcdserverpb.Cluster/{method}", request, f"etcdserverpb.{method}Response")
    session.printer.member_change(what, member, answer)


def move_leader(call: Invocation) -> None:
    """Find the leader among the endpoints and ask it to transfer leadership. No other member can do that."""
    try:
        target = gotext.parse_uint(call.args[0], base=16)
    except gotext.GoValueError as error:
        raise Exit(BAD_ARGS, str(error)) from None
    settings = Settings(call)
    printer = printer_for(settings)
    Client(settings).close()  # report a failed login before the first request
    deadline = Deadline(settings.command_timeout)
    try:
        leader, client = _leader(settings, deadline)
        request = Message("etcdserverpb.MoveLeaderRequest", targetID=target)
        answer_type = "etcdserverpb.MoveLeaderResponse"
        answer = client.call(f"{MAINTENANCE}/MoveLeader", request, answer_type, deadline, reads=False)
    except CallError as error:
        raise Exit(ERROR, str(error)) from None
    printer.move_leader(leader, target, answer)


def _leader(settings: Settings, deadline: Deadline) -> tuple[int, Client]:
    """Return the leader's ID and a client for it. Raise CallError if an earlier endpoint fails."""
    for endpoint in settings.endpoints:
        client = Client(settings, [endpoint])
        request = Message("etcdserverpb.StatusRequest")
        status = client.call(
            f"{MAINTENANCE}/Status", request, "etcdserverpb.StatusResponse", deadline, reads=True
        )
        leader = status.number("leader")
        if leader == status.child("header").number("member_id"):
            return leader, client
        client.close()
    raise Exit(BAD_ARGS, f"no leader endpoint given at [{' '.join(settings.endpoints)}]")


def _member_id(call: Invocation) -> int:
    try:
        return gotext.parse_uint(call.args[0], base=16)
    except gotext.GoValueError as error:
        raise Exit(BAD_ARGS, f"bad member ID arg ({error}), expecting ID in Hex") from None


def _peer_urls(call: Invocation) -> list[str]:
    call.refuse_passwords("peer-urls")
    urls = call.text("peer-urls")
    if not urls:
        raise Exit(BAD_ARGS, "member peer urls not provided")
    return urls.split(",")


def _check_urls(urls: list[str]) -> None:
    """Raise Exit if clientv3 would refuse to send these URLs."""
    try:
        parse_urls(urls)
    except UrlError as error:
        raise Exit(ERROR, str(error)) from None
