"""Calls that remember which member served them, and how far its store was before and after.

A refusal carries no revision, and no response tells what is compacted. These two looks at the member bound
both, so that the model can judge such responses as strictly as the others.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Iterable
from typing import NamedTuple

from google.protobuf import text_format
from google.protobuf.message import Message

from pyetcd.member.member import Member
from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import ResponseHeader
from tests.clusters.history import Violation
from tests.simulator.world.client import CallFailed, Stream, may_have_happened
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings
from tests.simulator.world.wire import Headers

KV = "/etcdserverpb.KV/"
LEASE = "/etcdserverpb.Lease/"
WATCH = "/etcdserverpb.Watch/Watch"
TIMEOUT_SECONDS = 2.0
TEXT_CHARACTERS_MAX = 700
OF_TOKENS = (errors.INVALID_AUTH_TOKEN, errors.USER_EMPTY, errors.AUTH_OLD_REVISION)
OF_RATES = "etcdserver: too many requests of this "
OF_MEMBERS = (errors.NOT_SUPPORTED_FOR_LEARNER, errors.NOT_CAPABLE, errors.CORRUPT)


class Look(NamedTuple):
    """The state of a member's store. `hashes` is another object after a snapshot has replaced the store."""

    revision: int
    compact_revision: int
    hashes: object


class Call:
    """One call to `machine`, unary if it has a `request`. `member` is None until the call has arrived."""

    def __init__(
        self,
        around: Surroundings,
        machine: Machine,
        path: str,
        request: Message | None = None,
        timeout_seconds: float | None = None,
        metadata: Headers = (),
    ) -> None:
        self.machine = machine
        self.sent_at = around.world.now
        self.member: Member | None = None
        self.before = Look(0, 0, None)
        self.stream = Stream(around, machine.client_address, path, metadata, request, timeout_seconds)
        self.stream.call.on_opened = self._opened
        self._around = around
        self._is_root = not metadata
        self._paused_until = 0.0

    def __str__(self) -> str:
        return f"at {self.sent_at:.4f} {self.machine.name}"

    def _opened(self) -> None:
        self.member = self.machine.member
        self.before = self.look()

    @property
    def served_by(self) -> Member:
        assert self.member is not None, "a member has responded"
        return self.member

    def look(self) -> Look:
        store = self.served_by.store
        return Look(store.revision, store.compact_revision, store.hashes)

    async def receive(self, timeout_seconds: float | None) -> bytes:
        """Return the next message. Raises CallFailed."""
        try:
            return await self.stream.receive(timeout_seconds)
        except CallFailed as error:
            if error.needs_login and self._is_root:
                self._around.metadata = ()  # makes `Users` log in again
            raise

    def dawdle(self, seconds: float) -> None:
        """Read nothing for so long, unless a pause is under way."""
        if self._paused_until <= self._around.world.now:
            self._paused_until = self._around.world.now + seconds
            self.stream.call.pause()
            self._around.loop.call_later(seconds, self.stream.call.resume)

    def close(self) -> None:
        self.stream.call.on_opened = None
        self.stream.close()

    def check_header(self, header: ResponseHeader) -> None:
        """Check the fields that tell who has responded, and clear them. Only the revision is left."""
        member = self.served_by
        is_its = (header.cluster_id, header.member_id) == (member.cluster_id, member.id)
        if not is_its or not 0 < header.raft_term <= member.term or header.revision > member.store.revision:
            raise Violation(f"{self} responded with a header that is not its own: {text(header)}")
        header.cluster_id = header.member_id = header.raft_term = 0


async def exchange[Answer: Message](
    around: Surroundings,
    machine: Machine,
    path: str,
    request: Message,
    kind: type[Answer],
    user: Headers = (),
) -> tuple[Call, Answer | CallFailed]:
    """Make a unary call. Return it with its response or refusal. Raise CallFailed for other failures."""
    call = Call(around, machine, path, request, TIMEOUT_SECONDS, user)
    try:
        return call, kind.FromString(await call.receive(TIMEOUT_SECONDS))
    except CallFailed as error:
        if is_circumstantial(error):
            raise
        return call, error
    finally:
        call.close()


async def together(*calls: Awaitable[object]) -> None:
    """Wait for all calls, whether or not they fail. Anything but CallFailed is raised."""
    for outcome in await asyncio.gather(*calls, return_exceptions=True):
        if isinstance(outcome, BaseException) and not isinstance(outcome, CallFailed):
            raise outcome


def is_circumstantial(error: CallFailed) -> bool:
    """Whether a call has failed for the state of the cluster or of its token, not for what it asked."""
    is_known = any(error.message == each.message for each in (*OF_TOKENS, *OF_MEMBERS, errors.NO_SPACE))
    return is_known or may_have_happened(error) or error.message.startswith(OF_RATES)


def text(message: Message | Iterable[Message]) -> str:
    """Messages in one line, for a violation."""
    if not isinstance(message, Message):
        whole = ", ".join(f"{{{text(each)}}}" for each in message)
    else:
        whole = text_format.MessageToString(message, as_one_line=True)
    return whole if len(whole) <= TEXT_CHARACTERS_MAX else whole[:TEXT_CHARACTERS_MAX] + " …"


def difference(told: Message | Iterable[Message], due: Message | Iterable[Message]) -> str:
    """The place at which two messages, or two lists of them, begin to differ."""
    one, other = (
        " ".join(text_format.MessageToString(each, as_one_line=True) for each in messages)
        for messages in ([side] if isinstance(side, Message) else side for side in (told, due))
    )
    same = next((at for at, pair in enumerate(zip(one, other, strict=False)) if len(set(pair)) > 1), None)
    start = max((min(len(one), len(other)) if same is None else same) - 120, 0)
    return f"«{one[start : start + 400]}» where the model has «{other[start : start + 400]}»"
