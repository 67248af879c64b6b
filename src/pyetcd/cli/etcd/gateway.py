"""`etcd gateway start`: validates the flags, in etcd's order and with its messages, and runs the proxy."""

from __future__ import annotations

import asyncio
import os
import random
import socket
import sys
from typing import NoReturn
from urllib.parse import urlsplit

from pyetcd.base import logs
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcd.signals import until_stopped
from pyetcd.cli.exits import ERROR, Exit
from pyetcd.cli.flag import SECOND_NS
from pyetcd.net.listen import Sockets
from pyetcd.net.urls import Url, UrlError, split_host_port
from pyetcd.server.descriptors import raise_limit
from pyetcd.server.proxy.discovered import NothingDiscovered, discover
from pyetcd.server.proxy.remotes import Remote, Remotes
from pyetcd.server.proxy.tcp import TcpProxy
from pyetcd.server.systemd import notify_ready

DEFAULT_RETRY_SECONDS = 300.0  # for --retry-delay=0
PORT_MAX = 65535

_log = logs.get("etcdmain")


def start(call: Invocation) -> None:
    """Serve until a signal arrives. Raise Exit if the gateway cannot start."""
    call.refuse_passwords("endpoints", "listen-addr")
    if call.number("retry-delay") < 0:
        raise Exit(ERROR, "--retry-delay must not be negative")
    _log.info("Running: ", {"args": sys.argv})
    listen = call.text("listen-addr")
    remotes = _remotes(call)
    _check_addresses(listen, remotes)
    if not remotes:
        _refuse("no endpoints found\n")
    try:
        (listener,) = Sockets().bind([Url(f"http://{listen}", "http", listen, "")])
    except OSError as error:
        raise Exit(ERROR, str(error)) from None
    raise_limit()
    seconds = call.number("retry-delay") / SECOND_NS or DEFAULT_RETRY_SECONDS
    asyncio.run(until_stopped(_serve(listener.socket, remotes, seconds)))


async def _serve(listening: socket.socket, remotes: list[Remote], retry_seconds: float) -> None:
    loop = asyncio.get_running_loop()
    with logs.aside():
        notify_ready(os.environ)
        _log.info("ready to proxy client requests", {"endpoints": [remote.address for remote in remotes]})
        await TcpProxy(Remotes(remotes, random.Random()), retry_seconds, loop).serve(listening)


def _remotes(call: Invocation) -> list[Remote]:
    """Return the endpoints from DNS discovery or, if there are none, from `--endpoints`."""
    ca_file = call.text("trusted-ca-file")
    if ca_file and (not call.text("discovery-srv") or call.on("insecure-discovery")):
        raise Exit(
            ERROR,
            "--trusted-ca-file only checks the endpoints of --discovery-srv, without --insecure-discovery: "
            "remove it, and let the clients verify the members",
        )
    try:
        found = discover(
            call.text("discovery-srv"),
            call.text("discovery-srv-name"),
            ca_file,
            insecure=call.on("insecure-discovery"),
            verifies=bool(ca_file),
        )
    except NothingDiscovered as error:
        raise Exit(ERROR, str(error)) from None
    if found.records:
        return [Remote(each.target, each.port, each.priority, each.weight) for each in found.records]
    remotes = []
    for endpoint in call.items("endpoints"):
        address = _without_scheme(endpoint)
        try:
            host, port = split_host_port(address)
        except UrlError:
            _refuse(f"error parsing endpoint {logs.quote(address)}")
        remotes.append(Remote(host, _leading_number(port)))
    return remotes


def _without_scheme(endpoint: str) -> str:
    try:
        return urlsplit(endpoint).netloc.rpartition("@")[2].replace("%25", "%", 1) or endpoint
    except ValueError:
        return endpoint


def _leading_number(port: str) -> int:
    """Parse the leading digits of a port. Return 0 if there are none or the number is too large."""
    digits = port[: len(port) - len(port.lstrip("0123456789"))]
    return int(digits) if digits and int(digits) <= PORT_MAX else 0


def _check_addresses(listen: str, remotes: list[Remote]) -> None:
    """Refuse to start if an endpoint resolves to the gateway's own address."""
    try:
        host, port = split_host_port(listen)
    except UrlError:
        _refuse(f"failed to validate listen address: {listen}\n")
    own = _addresses(host)
    if own is None:
        _refuse(f"failed to resolve listen host: {host}\n")
    for remote in remotes:
        theirs = _addresses(remote.host)
        if theirs is None:
            _refuse(f"failed to resolve endpoint host: {remote.host}\n")
        for address in theirs if str(remote.port) == port else ():
            if address in own:
                _refuse(
                    f"SRV or endpoint ({remote.host}:{remote.port}->{address}:{remote.port}) "
                    f"should not resolve to the gateway listen addr ({listen})\n"
                )


def _addresses(host: str) -> list[str] | None:
    """Return the host's addresses, or None if it does not resolve."""
    if not host:
        return None
    try:
        return [str(address[0]) for *_, address in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]
    except OSError, UnicodeError:
        return None


def _refuse(text: str) -> NoReturn:
    """Print the message and exit. etcd writes these errors to stdout."""
    sys.stdout.write(text)
    raise Exit(ERROR)
