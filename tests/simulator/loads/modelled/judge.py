"""Sends requests of the KV service, and holds every field of each response against the model.

A response must equal the model's at the revision in its header, and that revision must respect real time.
A refusal must be the model's at some revision that its member had while the call was open.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import product
from typing import Protocol

from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.rpc_pb2 import (
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    RangeStreamResponse,
    TxnRequest,
    TxnResponse,
)
from tests.clusters.history import NEVER, Violation
from tests.simulator.loads.modelled.calls import KV, Call, Look, difference, is_circumstantial, text
from tests.simulator.loads.modelled.causes import Causes, Write
from tests.simulator.loads.modelled.chronicle import Chronicle
from tests.simulator.loads.modelled.store import Execution, Given, Request, Response
from tests.simulator.loads.modelled.validity import is_read_only, may_be_stale, validate, validate_streamed
from tests.simulator.world.client import CallFailed, may_have_happened
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings
from tests.simulator.world.wire import Headers

METHODS: dict[type[Request], tuple[str, type[Response]]] = {
    RangeRequest: ("Range", RangeResponse),
    PutRequest: ("Put", PutResponse),
    DeleteRangeRequest: ("DeleteRange", DeleteRangeResponse),
    TxnRequest: ("Txn", TxnResponse),
}
TIMEOUTS_SECONDS = (0.05, 0.5, 1.0, 2.0)
ENTRY_BYTES_MAX = 128  # that a log entry has beside its request


class User(Protocol):
    """A caller other than root."""

    metadata: Headers

    def verdicts(
        self, request: Request, times: tuple[float, float], revision: int, writes: bool
    ) -> set[bool]:
        """Whether it may have been allowed and denied a request between these times, at this revision."""


@dataclass(slots=True)
class Asked:
    """A request and its call. `floor` is the lowest revision that it may see."""

    request: Request
    floor: int
    call: Call
    user: User | None = None
    write: Write | None = None
    is_streamed: bool = False
    told_at: float = NEVER

    def __str__(self) -> str:
        return f"{self.call} was asked {text(self.request)}"

    def invalidity(self) -> str | None:
        if self.is_streamed:
            return _error_of(partial(validate_streamed, self.request))
        return _error_of(partial(validate, self.request, self.call.served_by.config.max_txn_ops))

    def verdicts(self, revision: int, writes: bool) -> set[bool]:
        times = self.call.sent_at, self.told_at
        return {True} if self.user is None else self.user.verdicts(self.request, times, revision, writes)


class Judge:
    """Its methods raise CallFailed as the call does, and Violation. A check may also fail later, in
    `Chronicle.run`."""

    def __init__(
        self, around: Surroundings, machines: Sequence[Machine], choice: random.Random, first_revision: int
    ) -> None:
        self.around = around
        self.machines = machines
        self.chronicle = Chronicle(around, machines, choice, first_revision)
        self.causes = Causes(around.world, self.chronicle)
        self.store = self.chronicle.store
        self._choice = choice

    def any_machine(self) -> Machine:
        return self._choice.choice(self.machines)

    async def ask(
        self, request: Request, machine: Machine | None = None, user: User | None = None
    ) -> Response:
        """Make one unary call."""
        method, kind = METHODS[type(request)]
        timeout, metadata = self._choice.choice(TIMEOUTS_SECONDS), user.metadata if user is not None else ()
        call = Call(self.around, machine or self.any_machine(), KV + method, request, timeout, metadata)
        asked = Asked(request, 0 if may_be_stale(request) else self.chronicle.newest, call, user)
        if not is_read_only(request):
            asked.write = self.causes.begin(request)
        try:
            response = kind.FromString(await call.receive(timeout))
        except CallFailed as error:
            if not is_circumstantial(error):
                self._refused(asked, error)
            if asked.write is not None:
                if may_have_happened(error) and "connection refused" not in error.message:
                    self.causes.note_unknown(asked.write, None if user is None else asked.verdicts)
                self.causes.end(asked.write)
            raise
        finally:
            call.close()
        self._answered(asked, response)
        return response

    async def stream(self, request: RangeRequest, on_open: Callable[[Call], object]) -> RangeResponse:
        """Call RangeStream, and return its messages as one."""
        call = Call(self.around, self.any_machine(), KV + "RangeStream")
        asked = Asked(request, 0 if request.serializable else self.chronicle.newest, call, is_streamed=True)
        call.stream.send(request)
        call.stream.call.half_close()
        on_open(call)
        parts: list[RangeResponse] = []
        try:
            while True:
                parts.append(RangeStreamResponse.FromString(await call.receive(3.0)).range_response)
        except CallFailed as error:
            if error.code:
                is_overtaken = error.message == errors.COMPACTED.message and request.revision <= 0
                if is_overtaken and call.before.revision < call.look().compact_revision:
                    raise
                if not is_circumstantial(error):
                    self._refused(asked, error)
                raise
        finally:
            call.close()
        whole = _joined(call, request, parts)
        self._answered(asked, whole)
        return whole

    # Responses

    def _answered(self, asked: Asked, response: Response) -> None:
        asked.told_at, revision = self.around.world.now, response.header.revision
        asked.call.check_header(response.header)
        if (due := asked.invalidity()) is not None:
            raise Violation(f"{asked} and served it, where the model has {due}")
        if revision < max(asked.floor, asked.call.before.revision):
            raise Violation(f"{asked} and answered at {revision}, after {asked.floor} was known")
        self.chronicle.once(revision, partial(self._check, asked, response))

    def _check(self, asked: Asked, response: Response) -> None:
        revision, request = response.header.revision, asked.request
        has_changed = _tells_a_change(response)
        if True not in asked.verdicts(revision - has_changed, has_changed):
            raise Violation(f"{asked} and served it at {revision}, without the rights for it")
        given = Given(asked.call.before.compact_revision, partial(self._may_exist, asked))
        execution = Execution(self.store, revision - has_changed, given)
        try:
            due = execution.run(request)
        except EtcdError as error:
            raise Violation(f"{asked} and served it at {revision}, where the model has {error}") from None
        if response != due:
            raise Violation(f"{asked} and answered at {revision} {difference(response, due)}")
        if has_changed:
            if revision <= asked.floor:
                raise Violation(f"{asked} and wrote revision {revision}, which was known before")
            if (done := self.store.events[revision]) != execution.events:
                raise Violation(f"{asked} and did {difference(done, execution.events)}")
            self.causes.claim(revision)
        if asked.write is not None:
            self.causes.end(asked.write)

    def _may_exist(self, asked: Asked, id: int) -> bool:
        lease = self.causes.leases.get(id)
        return lease is not None and asked.call.sent_at <= lease.ended_at

    def _must_exist(self, asked: Asked, id: int) -> bool:
        lease = self.causes.leases.get(id)
        return lease is not None and lease.lasts(asked.call.sent_at, asked.told_at)

    # Refusals

    def _refused(self, asked: Asked, error: CallFailed) -> None:
        asked.told_at, call = self.around.world.now, asked.call
        is_large = asked.request.ByteSize() + ENTRY_BYTES_MAX > call.served_by.config.max_request_bytes
        if is_large and error.message == errors.REQUEST_TOO_LARGE.message:
            return
        due, after = asked.invalidity(), call.look()
        if due is None:
            self.chronicle.once(after.revision, partial(self._check_refusal, asked, error, after))
        elif due != str(error):
            raise Violation(f"{asked} and refused it with {error}, where the model has {due}")

    def _check_refusal(self, asked: Asked, error: CallFailed, after: Look) -> None:
        before = asked.call.before
        revisions = range(max(asked.floor, before.revision, self.store.first), after.revision + 1)
        compactions = (before.compact_revision, after.compact_revision)
        due = None
        for revision, compacted, exists in product(
            revisions, compactions, (self._may_exist, self._must_exist)
        ):
            verdicts = asked.verdicts(revision, False)
            if False in verdicts and error.message == errors.PERMISSION_DENIED.message:
                return
            execution = Execution(self.store, revision, Given(compacted, partial(exists, asked)))
            due = _error_of(partial(execution.run, asked.request)) if True in verdicts else "a denial"
            if due == str(error):
                return
        raise Violation(f"{asked} and refused it with {error}, where the model has {due} in {revisions}")


def _error_of(work: Callable[[], object]) -> str | None:
    """The status with which the model fails, as `CallFailed` prints it."""
    try:
        work()
    except EtcdError as error:
        return f"{error.code}: {error.message}"
    return None


def _tells_a_change(response: Response) -> bool:
    if isinstance(response, TxnResponse):
        kinds = ((each, each.WhichOneof("response")) for each in response.responses)
        return any(kind is not None and _tells_a_change(getattr(each, kind)) for each, kind in kinds)
    return isinstance(response, PutResponse) or bool(getattr(response, "deleted", 0))


def _joined(call: Call, request: RangeRequest, parts: list[RangeResponse]) -> RangeResponse:
    """Only the last message has more than keys."""
    whole = RangeResponse()
    for at, part in enumerate(parts, 1):
        kvs = list(part.kvs)
        if at < len(parts) and (not kvs or part != RangeResponse(kvs=kvs)):
            raise Violation(f"{call} was asked to stream {text(request)}; message {at} is {text(part)}")
        whole.MergeFrom(part)
    return whole
