"""Repeats a transaction or a piece of work until the trouble that has stopped it is over."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from pyetcd.client import errors
from pyetcd.client.aio import runtime
from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.feed import WARNING_SECONDS
from pyetcd.client.deadlines import CancellableDeadline
from pyetcd.client.log import logger
from pyetcd.client.policy import PAUSE_SECONDS_MAX, Rpc, backoff
from pyetcd.client.txn import Txn, TxnResult
from pyetcd.net.dialing import Deadline

# What an outage, a full quota or a lost lease can make a holder's calls raise.
_PASSING = (
    errors.OutcomeUnknown,
    errors.NoSpace,
    errors.LeaseLost,
    errors.LeaseNotFound,
    errors.ConditionFailed,
)


def is_passing(error: errors.EtcdError) -> bool:
    """Return whether work that starts afresh may succeed, without a change of the program or its rights."""
    return error.retryable or isinstance(error, _PASSING)


async def send(connection: Connection, transaction: Txn, deadline: Deadline) -> TxnResult:
    rpc = Rpc("KV/Txn", repeatable=not transaction.writes)
    return transaction.decode(await connection.call(rpc, transaction.request, deadline))


async def confirm(connection: Connection, transaction: Txn, deadline: Deadline, subject: str) -> TxnResult:
    """Send a transaction that is safe to repeat until it is answered, or `deadline` passes.

    If it fails after an unconfirmed attempt, raise OutcomeUnknown.
    """
    unconfirmed: errors.OutcomeUnknown | None = None
    failures, next_warning = 0, connection.deadline()
    while True:
        attempt = CancellableDeadline(deadline.cap(connection.config.timeout), deadline.passed)
        try:
            return await send(connection, transaction, attempt)
        except errors.EtcdError as error:
            if isinstance(error, errors.OutcomeUnknown):
                unconfirmed = error
            if deadline.passed() or not (error.retryable or error is unconfirmed):
                raise unconfirmed or error from error.__cause__
            if next_warning.passed():
                next_warning = Deadline(WARNING_SECONDS)
                logger().warning("%s is interrupted, and keeps trying: %s", subject, error)
        failures += 1
        await runtime.sleep(deadline.cap(backoff(failures)))


async def keep_trying[T](
    work: Callable[[], Awaitable[T]], stopped: runtime.Flag, subject: str, deadline: Deadline | None = None
) -> T | None:
    """Run `work` until it ends without a passing error, and return its result, or None once `stopped`.

    After `deadline`, any error is raised.
    """
    next_warning = Deadline(0)
    while not stopped.is_set():
        try:
            return await work()
        except errors.EtcdError as error:
            if stopped.is_set() and (is_passing(error) or isinstance(error, errors.Cancelled)):
                break
            if not is_passing(error) or (deadline and deadline.passed()):
                raise
            if next_warning.passed() and not isinstance(error, errors.LeaseLost):  # a lease logs its own loss
                next_warning = Deadline(WARNING_SECONDS)
                logger().warning("%s is interrupted, and keeps trying: %s", subject, error)
        await stopped.wait(PAUSE_SECONDS_MAX)
    return None
