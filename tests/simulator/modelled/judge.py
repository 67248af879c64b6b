"""Sends requests of the KV service, and holds every field of each response against the model.

A response must equal the model's at the revision in its header, and that revision must respect real time.
A refusal must be the model's at some revision that its member had while the call was open.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from functools import partial
from itertools import product
from operator import attrgetter

from history import Violation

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
from simulator.client import CallFailed, may_have_happened
from simulator.machine import Machine
from simulator.modelled.calls import KV, Call, Look, difference, is_circumstantial, text
from simulator.modelled.causes import Causes, Write
from simulator.modelled.chronicle import Chronicle
from simulator.modelled.store import SORTED_BY, Execution, Given, Request, Response
from simulator.modelled.validity import is_read_only, may_be_stale, validate, validate_streamed
from simulator.surroundings import Surroundings
from simulator.wire import Headers

METHODS: dict[type[Request], tuple[str, type[Response]]] = {
    RangeRequest: ("Range", RangeResponse),
    PutRequest: ("Put", PutResponse),
    DeleteRangeRequest: ("DeleteRange", DeleteRangeResponse),
    TxnRequest: ("Txn", TxnResponse),
}
TIMEOUTS_SECONDS = (0.05, 0.5, 1.0, 2.0)
ENTRY_BYTES_MAX = 128  # that a log entry has beside its request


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

    async def ask(self, request: Request, machine: Machine | None = None, user: Headers = ()) -> Response:
        """Make one unary call. The caller judges whether a `user` was rightly let in or denied."""
        method, kind = METHODS[type(request)]
        timeout = self._choice.choice(TIMEOUTS_SECONDS)
        floor = 0 if may_be_stale(request) else self.chronicle.newest
        write = None if is_read_only(request) else self.causes.begin(request)
        call = Call(self.around, machine or self.any_machine(), KV + method, request, timeout, user)
        try:
            response = kind.FromString(await call.receive(timeout))
        except CallFailed as error:
            is_denied = bool(user) and error.message == errors.PERMISSION_DENIED.message
            if not is_denied and not is_circumstantial(error):
                self._refused(call, request, floor, error, partial(_validate, call, request))
            if write is not None:
                self.causes.end(write, may_have_happened(error) and "connection refused" not in error.message)
            raise
        finally:
            call.close()
        self._answered(call, request, floor, response, write, partial(_validate, call, request))
        return response

    async def stream(self, request: RangeRequest, on_open: Callable[[Call], object]) -> RangeResponse:
        """Call RangeStream, and return its messages as one."""
        floor = 0 if request.serializable else self.chronicle.newest
        call = Call(self.around, self.any_machine(), KV + "RangeStream")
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
                    self._refused(call, request, floor, error, partial(validate_streamed, request))
                raise
        finally:
            call.close()
        whole = _joined(call, request, parts)
        by_key = RangeRequest()
        by_key.CopyFrom(request)
        by_key.sort_target = RangeRequest.KEY
        self._answered(call, by_key, floor, whole, None, partial(validate_streamed, request))
        return whole

    # Responses

    def _answered(
        self,
        call: Call,
        request: Request,
        floor: int,
        response: Response,
        write: Write | None,
        validation: Callable[[], None],
    ) -> None:
        call.check_header(response.header)
        if (due := _error_of(validation)) is not None:
            raise Violation(f"{call} served {text(request)} where the model has {due}")
        revision = response.header.revision
        if revision < max(floor, call.before.revision):
            raise Violation(f"{call} answered at {revision} after {floor} was known: {text(request)}")
        self.chronicle.once(revision, partial(self._check, call, request, response, write))

    def _check(self, call: Call, request: Request, response: Response, write: Write | None) -> None:
        revision = response.header.revision
        has_changed = _tells_a_change(response)
        given = Given(call.before.compact_revision, partial(self._may_exist, call))
        execution = Execution(self.store, revision - has_changed, given)
        asked = f"{call} was asked {text(request)}"
        try:
            due = execution.run(request)
        except EtcdError as error:
            raise Violation(f"{asked} and served it at {revision} where the model has {error}") from None
        if response != due:
            raise Violation(f"{asked} and answered at {revision} {difference(response, due)}")
        if write is None:
            return
        if has_changed:
            if revision <= write.floor:
                raise Violation(f"{asked} and wrote revision {revision}, which was known before")
            if self.store.events[revision] != execution.events:
                raise Violation(
                    f"{asked} and did {difference(self.store.events[revision], execution.events)}"
                )
            self.causes.claim(revision)
        self.causes.end(write)

    def _may_exist(self, call: Call, id: int) -> bool:
        lease = self.causes.leases.get(id)
        return lease is not None and call.sent_at <= lease.ended_at

    # Refusals

    def _refused(
        self, call: Call, request: Request, floor: int, error: CallFailed, validation: Callable[[], None]
    ) -> None:
        limit = call.served_by.config.max_request_bytes
        if error.message == errors.REQUEST_TOO_LARGE.message and request.ByteSize() + ENTRY_BYTES_MAX > limit:
            return
        due = _error_of(validation)
        if due is None:
            after, now = call.look(), self.around.world.now
            self.chronicle.once(
                after.revision, partial(self._check_refusal, call, request, floor, error, after, now)
            )
        elif due != str(error):
            raise Violation(f"{call} refused {text(request)} with {error} where the model has {due}")

    def _check_refusal(
        self, call: Call, request: Request, floor: int, error: CallFailed, after: Look, told_at: float
    ) -> None:
        def must_exist(id: int) -> bool:
            lease = self.causes.leases.get(id)
            return lease is not None and lease.granted_at < call.sent_at and told_at < lease.lives_until

        revisions = range(max(floor, call.before.revision), after.revision + 1)
        compactions = (call.before.compact_revision, after.compact_revision)
        leases = (partial(self._may_exist, call), must_exist)
        due = None
        for revision, compacted, has_lease in product(revisions, compactions, leases):
            due = _error_of(
                partial(Execution(self.store, revision, Given(compacted, has_lease)).run, request)
            )
            if due == str(error):
                return
        raise Violation(
            f"{call} refused {text(request)} with {error} where the model has {due} in {revisions}"
        )


def _validate(call: Call, request: Request) -> None:
    validate(request, call.served_by.config.max_txn_ops)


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
    """Only the last message has more than keys. A sort target orders each message by itself."""
    whole = RangeResponse()
    for at, part in enumerate(parts, 1):
        kvs = list(part.kvs)
        is_by_hidden_value = request.keys_only and request.sort_target == RangeRequest.VALUE
        in_order = is_by_hidden_value or kvs == sorted(
            kvs, key=attrgetter(SORTED_BY[request.sort_target], "key")
        )
        if not in_order or (at < len(parts) and (not kvs or part != RangeResponse(kvs=kvs))):
            raise Violation(f"{call} was asked to stream {text(request)}; message {at} is {text(part)}")
        part.kvs.sort(key=attrgetter("key"))
        whole.MergeFrom(part)
    return whole
