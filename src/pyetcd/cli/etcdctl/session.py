"""Sets up a command's settings, printer and client, in the same order as Go's etcdctl."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from pyetcd.base import gotext
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.connection.balancer import CallError
from pyetcd.cli.etcdctl.connection.client import Client
from pyetcd.cli.etcdctl.formats.output import Printer
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import BAD_ARGS, ERROR, Exit
from pyetcd.net.dialing import Deadline
from pyetcd.proto.lite import Message

if TYPE_CHECKING:
    from pyetcd.client.blocking.client import Client as TypedClient
    from pyetcd.client.config import Options


class Session:
    """One run of one command against the cluster."""

    def __init__(self, call: Invocation) -> None:
        self.settings = Settings(call)
        self.deadline = Deadline(self.settings.command_timeout)
        self.printer = printer_for(self.settings)
        self.client = Client(self.settings)

    def call(
        self,
        path: str,
        request: Message,
        answer_type: str,
        *,
        reads: bool = False,
        deadline: Deadline | None = None,
        failure: str = "{}",
        code: int = ERROR,
    ) -> Message:
        """Make a call, by default within the command timeout.

        If it fails, raise Exit with `code` and with the error text inserted into `failure`.
        """
        try:
            return self.client.call(path, request, answer_type, deadline or self.deadline, reads=reads)
        except CallError as error:
            raise Exit(code, failure.format(error)) from None


def settings_of(call: Invocation) -> Settings:
    """Read the settings. With `--cluster`, a TLS error has a different exit code, as in etcdctl."""
    return Settings(call, bad_tls=ERROR if call.on("cluster") else BAD_ARGS)


def asked_endpoints(call: Invocation, settings: Settings) -> list[str]:
    """Return the configured endpoints or, with `--cluster`, the client URLs of all members.

    Go's etcdctl neither strips spaces from endpoints nor honours `--discovery-srv` here, so it reaches no
    member. We do both.
    """
    if not settings.endpoints:
        raise Exit(ERROR, "etcdclient: no available endpoints")
    if not call.on("cluster"):
        return settings.endpoints
    try:
        client = Client(settings)
    except Exit as unusable:
        raise Exit(ERROR, unusable.message) from None
    try:
        answer = client.call(
            "/etcdserverpb.Cluster/MemberList",
            Message("etcdserverpb.MemberListRequest", linearizable=True),
            "etcdserverpb.MemberListResponse",
            Deadline(settings.command_timeout),
            reads=True,
        )
    except CallError as error:
        message = f"failed to fetch endpoints from etcd cluster member list: {error}"
        raise Exit(ERROR, message) from None
    finally:
        client.close()
    return [url for member in answer.children("members") for url in member.texts("clientURLs")]


def client_options(settings: Settings) -> Options:
    """Translate the global flags into options for `pyetcd.connect`."""
    options: Options = {
        "token": settings.token,
        "timeout": settings.command_timeout if settings.command_timeout > 0 else None,
        "dial_timeout": settings.dial_timeout if settings.dial_timeout > 0 else None,
    }
    if settings.username and settings.password:
        options |= {"user": settings.username, "password": settings.password}
    if tls := settings.tls:
        options |= {"tls": True, "cacert": tls.ca, "cert": tls.cert, "key": tls.key}
        options |= {"server_name": tls.server_name, "insecure_skip_tls_verify": tls.skip_verify}
    return options


def typed_client(settings: Settings) -> TypedClient:
    """Return the package's client, for commands that need not mimic the retries and logs of Go's etcdctl."""
    from pyetcd.client.blocking.client import connect

    try:
        return connect(settings.endpoints, **client_options(settings))
    except ValueError as error:
        raise Exit(BAD_ARGS, str(error)) from None


def printer_for(settings: Settings) -> Printer:
    """Return the printer for `--write-out`. Only the module of that format is imported."""
    if settings.format == "simple":
        from pyetcd.cli.etcdctl.formats.simple import SimplePrinter

        return SimplePrinter("simple", settings.hex)
    if settings.format == "json":
        from pyetcd.cli.etcdctl.formats.json import JsonPrinter

        return JsonPrinter("json", settings.hex)
    if settings.format == "yaml":
        from pyetcd.cli.etcdctl.formats.yaml import YamlPrinter

        return YamlPrinter("yaml", settings.hex)
    if settings.format == "fields":
        from pyetcd.cli.etcdctl.formats.fields import FieldsPrinter

        return FieldsPrinter("fields", settings.hex)
    if settings.format == "protobuf":
        from pyetcd.cli.etcdctl.formats.protobuf import ProtobufPrinter

        return ProtobufPrinter("protobuf", settings.hex)
    from pyetcd.cli.etcdctl.formats.table import TablePrinter

    return TablePrinter("table", settings.hex)


def raw(argument: str) -> bytes:
    """Return the original bytes of a command-line argument."""
    return os.fsencode(argument)


def hex_id(argument: str, message: str) -> int:
    """Parse a hexadecimal lease ID. If it is invalid, raise Exit with the reason inserted into `message`."""
    try:
        return gotext.parse_int(argument, base=16)
    except gotext.GoValueError as error:
        raise Exit(BAD_ARGS, message.format(error)) from None
