"""Keeps a client's endpoints equal to the client URLs of the cluster's voters.

An advertised URL need not work where the client runs: `localhost` may even lead to another cluster. Its ID
does not tell, because clusters that were started with the same names share one. So a URL becomes an endpoint
only if it knows a lease that this cluster has just granted, and nothing changes unless some URL works.
"""

from __future__ import annotations

import os
from contextlib import ExitStack, closing, suppress
from math import ceil
from typing import Protocol

from pyetcd.client import errors
from pyetcd.client.aio import runtime
from pyetcd.client.aio.balancer import Balancer, Endpoint
from pyetcd.client.config import Config
from pyetcd.client.log import logger
from pyetcd.client.policy import Reply, Rpc
from pyetcd.net.dialing import Deadline
from pyetcd.net.endpoints import Target
from pyetcd.proto import lite, retries
from pyetcd.proto.errors import NOT_SUPPORTED_FOR_LEARNER

MEMBER_LIST = Rpc("Cluster/MemberList", repeatable=True)
_GRANT, _REVOKE, _TIME_TO_LIVE = (
    Rpc(f"Lease/Lease{method}", repeatable=True) for method in ("Grant", "Revoke", "TimeToLive")
)
_LINEARIZABLE = lite.Message("etcdserverpb.MemberListRequest", linearizable=True).encode()


class _Connection(Protocol):
    config: Config
    balancer: Balancer

    def deadline(self) -> Deadline: ...
    async def call(self, rpc: Rpc, request: bytes, deadline: Deadline) -> bytes: ...
    async def token(self, deadline: Deadline) -> str: ...
    def refresh_credentials(self, token: str, refusal: str) -> bool: ...


def _decode(response: bytes) -> lite.Message:
    return lite.decode("etcdserverpb.MemberListResponse", response)


def _cluster_id(response: bytes) -> int:
    return _decode(response).child("header").number("cluster_id")


def _lease_request(method: str, **values: int) -> bytes:
    return lite.Message(f"etcdserverpb.Lease{method}Request", **values).encode()


def _granted_ttl(response: bytes) -> int:
    return lite.decode("etcdserverpb.LeaseTimeToLiveResponse", response).number("grantedTTL")


class MemberFollower:
    """Reads the member list in the background."""

    def __init__(self, connection: _Connection) -> None:
        self._connection, self._config, self._balancer = connection, connection.config, connection.balancer
        self._reactor: object = None  # in which it runs
        self._stopped: runtime.Flag | None = None
        self._problem = ""  # the last one that was logged

    def start(self) -> None:
        """Start, unless it runs already in this process and event loop."""
        reactor = runtime.current_reactor()
        if self._reactor is reactor:
            return
        try:
            self.stop()
            self._reactor, self._stopped = reactor, (stopped := runtime.Flag())
            runtime.spawn(lambda: self._run(stopped), "pyetcd-members")
        except BaseException as error:
            self._reactor = None  # the next call tries again
            if not isinstance(error, RuntimeError):  # no thread can start
                raise

    def stop(self) -> None:
        if stopped := self._stopped:
            stopped.set()

    async def _run(self, stopped: runtime.Flag) -> None:
        while self._stopped is stopped and not stopped.is_set() and self._balancer.can_fail_over:
            try:
                self._report(await self._follow())
            except errors.ClientClosed:
                return
            except (errors.EtcdError, OSError) as error:  # also a lack of descriptors
                self._report(f"the member list cannot be read: {error}")
            await stopped.wait(self._config.auto_sync_interval)

    def _report(self, problem: str) -> None:
        if problem and not self._problem:
            logger().warning("the client keeps its endpoints, because %s", problem)
        self._problem = problem

    async def _follow(self) -> str:
        """Bring the endpoints up to date. Return why that is impossible, or else ""."""
        listed = await self._connection.call(MEMBER_LIST, _LINEARIZABLE, self._connection.deadline())
        members = _decode(listed).children("members")
        voters = self._targets([each for each in members if not each.flag("isLearner")])
        learners = await self._named_learners([each for each in members if each.flag("isLearner")], voters)
        present = {self._address(each.target): each for each in self._balancer.endpoints}
        if voters and present.keys() == (voters | learners).keys():
            return ""
        self._config.reload_tls()  # the files may have been rotated since the last connection
        endpoints = {
            address: present.get(address) or Endpoint(target, self._config)
            for address, target in (voters | learners).items()
        }
        replies = await self._ask_each([endpoints[address] for address in voters])
        reached = [
            each
            for each, reply in replies
            if reply.message and _cluster_id(reply.message) == _cluster_id(listed)
        ]
        if new := [each for each in reached if each not in present.values()]:
            foreign = set(new) - await self._in_our_cluster(new)
            reached = [each for each in reached if each not in foreign]
        if not reached:
            urls = ", ".join(url for each in members for url in each.texts("clientURLs"))
            return f"it can use none of the members' client URLs: {urls}"
        for endpoint in reached:
            endpoint.has_answered = True
        kept = present.keys() | learners.keys()
        self._balancer.replace(
            [each for address, each in endpoints.items() if address in kept or each in reached]
        )
        return ""

    def _address(self, target: Target) -> tuple[str, bool]:
        """Return what two spellings of an endpoint have in common."""
        return target.address, target.speaks_tls(self._config.tls is not None)

    def _targets(self, members: list[lite.Message]) -> dict[tuple[str, bool], Target]:
        """Return the members' client URLs by their addresses. One that has not started has none.

        A client that was given only TLS endpoints takes no other, which would expose its password.
        """
        needs_tls = all(self._address(each)[1] for each in self._config.named_targets)
        targets = [Target(url) for member in members for url in member.texts("clientURLs")]
        by_address = {self._address(each): each for each in targets if not each.problem}
        return {address: each for address, each in by_address.items() if address[1] or not needs_tls}

    async def _named_learners(
        self, learners: list[lite.Message], voters: dict[tuple[str, bool], Target]
    ) -> dict[tuple[str, bool], Target]:
        """Return the user's endpoints that lead to learners. Under another name, a refusal shows that."""
        named = {self._address(each): each for each in self._config.named_targets if learners}
        listed = self._targets(learners)
        unlisted = [Endpoint(each, self._config) for at, each in named.items() if at not in listed | voters]
        replies = await self._ask_each(unlisted)
        refusing = [each.target for each, reply in replies if reply.text == NOT_SUPPORTED_FOR_LEARNER.message]
        return {address: each for address, each in named.items() if address in listed or each in refusing}

    async def _in_our_cluster(self, endpoints: list[Endpoint]) -> set[Endpoint]:
        """Return those that know a new lease of ours. Its ID is random, and it changes no revision."""
        connection, lease = self._connection, int.from_bytes(os.urandom(8)) >> 1 or 1
        ttl = ceil(self._config.timeout + self._config.dial_timeout)
        await connection.call(_GRANT, _lease_request("Grant", ID=lease, TTL=ttl), connection.deadline())
        replies = await self._ask_each(endpoints, _TIME_TO_LIVE, _lease_request("TimeToLive", ID=lease))
        with suppress(errors.EtcdError):  # then it expires
            await connection.call(_REVOKE, _lease_request("Revoke", ID=lease), connection.deadline())
        return {each for each, reply in replies if reply.message and _granted_ttl(reply.message) > 0}

    async def _ask_each(
        self, endpoints: list[Endpoint], rpc: Rpc = MEMBER_LIST, request: bytes = b""
    ) -> list[tuple[Endpoint, Reply]]:
        """Ask all at once, and return the replies that come within `dial_timeout`.

        A member that has joined by a snapshot knows no older simple token, so a refusal causes one login.
        """
        for may_log_in in True, False:
            token = await self._connection.token(self._connection.deadline())
            metadata, deadline = retries.metadata(token), Deadline(self._config.dial_timeout)
            with ExitStack() as stack:
                calls = {}
                for endpoint in endpoints:
                    call = runtime.Call(endpoint.channel(), rpc.path, request, metadata, deadline.left())
                    calls[endpoint] = stack.enter_context(closing(call))
                replies = [
                    (each, reply)
                    for each, call in calls.items()
                    if (reply := await call.wait(deadline.left()))
                ]
            refusals = [reply.text for _, reply in replies if may_log_in and reply.message is None]
            if not any(self._connection.refresh_credentials(token, each) for each in refusals):
                break
        return replies
