"""Sets up a command's settings, printer and client, in the same order as Go's etcdctl."""

from __future__ import annotations

import os

from pyetcd.cli import gotext
from pyetcd.cli.etcdctl.client import CallError, Client, Deadline
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import BAD_ARGS, ERROR, Exit

TYPE_CHECKING = False
if TYPE_CHECKING:
    from pyetcd.cli.command import Invocation
    from pyetcd.cli.etcdctl.output import Printer
    from pyetcd.proto.lite import Message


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


def printer_for(settings: Settings) -> Printer:
    """Return the printer for `--write-out`. Only the module of that format is imported."""
    if settings.format == "simple":
        from pyetcd.cli.etcdctl.output_simple import SimplePrinter

        return SimplePrinter("simple", settings.hex)
    if settings.format == "json":
        from pyetcd.cli.etcdctl.output_json import JsonPrinter

        return JsonPrinter("json", settings.hex)
    if settings.format == "yaml":
        from pyetcd.cli.etcdctl.output_yaml import YamlPrinter

        return YamlPrinter("yaml", settings.hex)
    if settings.format == "fields":
        from pyetcd.cli.etcdctl.output_fields import FieldsPrinter

        return FieldsPrinter("fields", settings.hex)
    if settings.format == "protobuf":
        from pyetcd.cli.etcdctl.output_protobuf import ProtobufPrinter

        return ProtobufPrinter("protobuf", settings.hex)
    from pyetcd.cli.etcdctl.output_table import TablePrinter

    return TablePrinter("table", settings.hex)


def raw(argument: str) -> bytes:
    """Return the original bytes of a command-line argument."""
    return os.fsencode(argument)


def hex_id(argument: str, message: str) -> int:
    """Parse a hexadecimal lease ID. If it is invalid, raise Exit with the reason inserted into `message`."""
    try:
        return gotext.parse_int(argument, 16)
    except gotext.GoValueError as error:
        raise Exit(BAD_ARGS, message.format(error)) from None
