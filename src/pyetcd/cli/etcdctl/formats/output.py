"""Writes to stdout, and defines the interface of the output formats.

A `Printer` has one method for each kind of response. If a format cannot show a response, the program exits
with code 4, as etcdctl does. `session.printer_for` chooses the format.
"""

from __future__ import annotations

import sys

from pyetcd.cli.exits import BAD_FEATURE, Exit
from pyetcd.proto.lite import Event, Message


def emit(text: str) -> None:
    """Print without a newline. Surrogates are written as the bytes that they represent."""
    emit_bytes(text.encode("utf-8", "surrogateescape"))


def emit_bytes(data: bytes) -> None:
    """Print all of the data. With PYTHONUNBUFFERED, a write ends early at a signal or after 2 GiB."""
    written = sys.stdout.buffer.write(data) or 0
    while written < len(data):
        written += sys.stdout.buffer.write(memoryview(data)[written:]) or 0


def flush() -> None:
    sys.stdout.buffer.flush()


class EndpointHealth:
    """One result of `endpoint health`. `took` is a Go duration. `error` is empty for a healthy member."""

    __slots__ = ("endpoint", "error", "healthy", "took")

    def __init__(self, endpoint: str, healthy: bool, took: str, error: str) -> None:
        self.endpoint = endpoint
        self.healthy = healthy
        self.took = took
        self.error = error


class WatchAnswer:
    """A watch response as clientv3 presents it.

    `reason` is the server's cancel reason, and `error` is clientv3's error text. A response that the client
    made up has an empty header or none.
    """

    __slots__ = ("canceled", "compact_revision", "error", "events", "header", "reason")

    def __init__(
        self,
        header: Message | None,
        events: list[Event],
        *,
        compact_revision: int = 0,
        canceled: bool = False,
        error: str = "",
        reason: str = "",
    ) -> None:
        self.header = header
        self.events = events
        self.compact_revision = compact_revision
        self.canceled = canceled
        self.error = error
        self.reason = reason

    @property
    def is_progress(self) -> bool:
        has_content = self.events or self.canceled or self.compact_revision
        return not has_content and self.header is not None and self.header.number("revision") != 0


class Printer:
    """The base class of all formats. A method that a format does not override raises Exit."""

    def __init__(self, name: str, hexadecimal: bool) -> None:
        self.name = name
        self.hex = hexadecimal

    def unsupported(self) -> Exit:
        return Exit(BAD_FEATURE, f"{self.name} not supported as output format")

    def get(self, answer: Message) -> None:
        raise self.unsupported()

    def put(self, answer: Message) -> None:
        raise self.unsupported()

    def delete(self, answer: Message) -> None:
        raise self.unsupported()

    def txn(self, answer: Message) -> None:
        raise self.unsupported()

    def watch(self, answer: WatchAnswer) -> None:
        raise self.unsupported()

    def lease_grant(self, answer: Message) -> None:
        raise self.unsupported()

    def lease_revoke(self, lease: int, answer: Message) -> None:
        raise self.unsupported()

    def lease_keep_alive(self, answer: Message) -> None:
        raise self.unsupported()

    def lease_time_to_live(self, answer: Message, with_keys: bool) -> None:
        raise self.unsupported()

    def leases(self, answer: Message) -> None:
        raise self.unsupported()

    def member_list(self, answer: Message) -> None:
        raise self.unsupported()

    def member_change(self, what: str, member: int, answer: Message) -> None:
        """`what` is `add`, `remove`, `update` or `promote`."""
        raise self.unsupported()

    def move_leader(self, leader: int, target: int, answer: Message) -> None:
        raise self.unsupported()

    def downgrade(self, what: str, answer: Message) -> None:
        """`what` is `validate`, `enable` or `cancel`."""
        raise self.unsupported()

    def auth_status(self, answer: Message) -> None:
        raise self.unsupported()

    def done(self, name: str, answer: Message) -> None:
        """Report a change to a user or role. `name` is the sentence that the simple format prints."""
        raise self.unsupported()

    def user_get(self, name: str, answer: Message) -> None:
        raise self.unsupported()

    def user_list(self, answer: Message) -> None:
        raise self.unsupported()

    def role_get(self, name: str, answer: Message) -> None:
        raise self.unsupported()

    def role_list(self, answer: Message) -> None:
        raise self.unsupported()

    def alarms(self, answer: Message) -> None:
        raise self.unsupported()

    def endpoint_health(self, healths: list[EndpointHealth]) -> None:
        raise self.unsupported()

    def endpoint_status(self, statuses: list[tuple[str, Message]]) -> None:
        raise self.unsupported()

    def endpoint_hash_kv(self, hashes: list[tuple[str, Message]]) -> None:
        raise self.unsupported()
