"""Simulates authentication: all clients log in as root, a role keeps changing, and one user has few rights.

That user's permissions are checked at apply. All members must decide alike, even while the keys attached to
the lease it uses are being deleted.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from google.protobuf.message import Message

from pyetcd.proto.auth_pb2 import Permission
from pyetcd.proto.rpc_pb2 import (
    AuthEnableRequest,
    AuthEnableResponse,
    AuthenticateRequest,
    AuthenticateResponse,
    AuthRoleAddRequest,
    AuthRoleAddResponse,
    AuthRoleGrantPermissionRequest,
    AuthRoleGrantPermissionResponse,
    AuthRoleRevokePermissionRequest,
    AuthRoleRevokePermissionResponse,
    AuthUserAddRequest,
    AuthUserAddResponse,
    AuthUserGrantRoleRequest,
    AuthUserGrantRoleResponse,
    DeleteRangeRequest,
    DeleteRangeResponse,
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
)
from tests.clusters.history import Violation
from tests.simulator.world.client import CallFailed, unary
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings
from tests.simulator.world.wire import Headers

AUTH = "/etcdserverpb.Auth/"
KV = "/etcdserverpb.KV/"
OWN, OWN_END = b"own/", b"own0"
SHARED, SHARED_END = b"shared/", b"shared0"
SHARED_KEYS = 48


class Users:
    """Turns authentication on, and keeps all clients logged in."""

    def __init__(self, around: Surroundings, prober: Surroundings, members: Sequence[Machine]) -> None:
        self._around = around
        self._all = around, prober
        self._members = members
        self._random = around.chance
        self.is_stopped = False

    async def enable(self, key: bytes = OWN, end: bytes = OWN_END) -> None:
        """Enable authentication, and let the user `somebody` read and write this range. Raises CallFailed; it
        does not retry, because no fault has begun yet."""
        own = Permission(permType=Permission.READWRITE, key=key, range_end=end)
        steps: tuple[tuple[str, Message, type[Message]], ...] = (
            ("UserAdd", AuthUserAddRequest(name="root", password="r"), AuthUserAddResponse),
            ("RoleAdd", AuthRoleAddRequest(name="root"), AuthRoleAddResponse),
            ("UserGrantRole", AuthUserGrantRoleRequest(user="root", role="root"), AuthUserGrantRoleResponse),
            ("UserAdd", AuthUserAddRequest(name="somebody", password="s"), AuthUserAddResponse),
            ("RoleAdd", AuthRoleAddRequest(name="some"), AuthRoleAddResponse),
            (
                "RoleGrantPermission",
                AuthRoleGrantPermissionRequest(name="some", perm=own),
                AuthRoleGrantPermissionResponse,
            ),
            (
                "UserGrantRole",
                AuthUserGrantRoleRequest(user="somebody", role="some"),
                AuthUserGrantRoleResponse,
            ),
            ("AuthEnable", AuthEnableRequest(), AuthEnableResponse),
        )
        for path, request, answer in steps:
            await unary(self._around, self._members[0].client_address, AUTH + path, request, answer, 3.0)
        await self._log_all_in()

    async def run(self) -> None:
        loop = asyncio.get_running_loop()
        logging_in = loop.create_task(self._stay_logged_in())
        while not self.is_stopped:
            await asyncio.sleep(8 * self._random.random())
            try:
                await self._random.choice((self._attach, self._change_role, self._hurry))()
            except CallFailed:
                pass
        await logging_in

    async def _stay_logged_in(self) -> None:
        """Log in again whenever a restarted member has forgotten the token. The final checks need one too."""
        while True:
            if not all(around.metadata for around in self._all):
                try:
                    await self._log_all_in()
                except CallFailed:
                    pass
            await asyncio.sleep(0.2)

    async def _log_all_in(self) -> None:
        metadata = await self.log_in("root")
        for around in self._all:
            around.metadata = metadata

    async def log_in(self, name: str) -> Headers:
        address = self._random.choice(self._members).client_address
        request = AuthenticateRequest(name=name, password=name[0])
        answer = await unary(
            self._around, address, AUTH + "Authenticate", request, AuthenticateResponse, 3.0, (("x", ""),)
        )
        return (("token", answer.token),)

    async def _hurry(self) -> None:
        """Use new tokens at once at all members, of which some have yet to apply the login."""
        for _ in range(5):
            user, seconds = await self.log_in("somebody"), self._random.choice((0.01, 3.0))
            members = [each for each in self._members if _guards(each)]
            await asyncio.gather(*(self._read_in_vain(each, user, seconds) for each in members))

    async def _read_in_vain(self, machine: Machine, user: Headers, seconds: float) -> None:
        around, request = self._around, RangeRequest(key=SHARED, serializable=True)
        try:
            await unary(around, machine.client_address, KV + "Range", request, RangeResponse, seconds, user)
        except CallFailed:
            return
        if machine.member is None or _guards(machine):  # else AuthDisable has come in between
            raise Violation(f"at {around.world.now:.3f} a new token reads too much from {machine.name}")

    async def _attach(self) -> None:
        """Bulk-delete root's keys on a lease while the user tries to use it, which is allowed only after."""
        around, address = self._around, self._random.choice(self._members).client_address
        user = await self.log_in("somebody")
        path = "/etcdserverpb.Lease/LeaseGrant"
        lease = (await unary(around, address, path, LeaseGrantRequest(TTL=5), LeaseGrantResponse, 2.0)).ID
        step = self._random.choice((1, 10))  # between the keys on the lease
        for first in range(0, SHARED_KEYS, 12):
            puts = [
                PutRequest(key=SHARED + b"%04d" % key, lease=lease if key % step == 0 else 0)
                for key in range(first, first + 12)
            ]
            request = TxnRequest(success=[RequestOp(request_put=put) for put in puts])
            await unary(around, address, KV + "Txn", request, TxnResponse, 3.0)
        delete = DeleteRangeRequest(key=SHARED, range_end=SHARED_END)
        deleting = asyncio.gather(
            unary(around, address, KV + "DeleteRange", delete, DeleteRangeResponse, 3.0),
            *(self._put(address, user, lease, number) for number in range(5)),
            self._list(address, user, lease),
            return_exceptions=True,
        )
        await deleting

    async def _put(self, address: str, user: Headers, lease: int, number: int) -> None:
        await asyncio.sleep(0.002 * number * self._random.random())
        request = PutRequest(key=OWN + b"%d" % number, value=b"%d" % lease, lease=lease)
        await unary(self._around, address, KV + "Put", request, PutResponse, 3.0, user)

    async def _list(self, address: str, user: Headers, lease: int) -> None:
        await asyncio.sleep(0.01 * self._random.random())
        request, path = LeaseTimeToLiveRequest(ID=lease, keys=True), "/etcdserverpb.Lease/LeaseTimeToLive"
        await unary(self._around, address, path, request, LeaseTimeToLiveResponse, 3.0, user)

    async def _change_role(self) -> None:
        """Grant read permission for another key, then revoke it."""
        address, key = self._random.choice(self._members).client_address, b"extra"
        grant = AuthRoleGrantPermissionRequest(
            name="some", perm=Permission(permType=Permission.READ, key=key)
        )
        path = AUTH + "RoleGrantPermission"
        await unary(self._around, address, path, grant, AuthRoleGrantPermissionResponse, 3.0)
        revoke = AuthRoleRevokePermissionRequest(role="some", key=key)
        path = AUTH + "RoleRevokePermission"
        await unary(self._around, address, path, revoke, AuthRoleRevokePermissionResponse, 3.0)


def _guards(machine: Machine) -> bool:
    """One that has yet to apply AuthEnable serves anybody, as in etcd."""
    return machine.member is not None and machine.member.auth.enabled
